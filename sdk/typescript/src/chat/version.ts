// Checks the version of the package `ai`, which is an optional peer of any version.

const OLDEST = "7.0.70";

let isSupported: Promise<boolean> | undefined;

/** Throws if the package `ai` would show the texts of two attempts as one answer. */
export async function requireSupportedAi(): Promise<void> {
  if (await (isSupported ??= takesBackText())) return;
  throw new Error(
    `DuetChatTransport needs version ${OLDEST} or newer of the package ai, because older ones ` +
      "join the texts of two attempts; upgrade ai and its binding, such as @ai-sdk/react",
  );
}

/** Returns false if `ai` is too old for the chunk `reset-step`. */
async function takesBackText(): Promise<boolean> {
  try {
    // Bundlers keep all code of a dynamic import, and fail if a static one is not installed.
    const { version } = (await import("ai/package.json", { with: { type: "json" } })).default;
    // Snapshots of any age have the version 0.0.0.
    return (
      version.startsWith("0.0.0-") || version.localeCompare(OLDEST, "en", { numeric: true }) >= 0
    );
  } catch {
    // Without the package, the program reads the chunks itself.
    return true;
  }
}
