// Small controls that several parts of the page use.

import { Check, Copy, TriangleAlert, type LucideIcon } from "lucide-react";
import {
  useEffect,
  useState,
  type ComponentProps,
  type KeyboardEvent,
  type ReactNode,
} from "react";

interface IconProps extends ComponentProps<"button"> {
  label: string;
  icon: LucideIcon;
}

const COPIED_MS = 2000;
const COPY = {
  idle: undefined,
  done: { label: "Copied", icon: Check },
  failed: { label: "The browser has refused to copy", icon: TriangleAlert },
};

/** Returns true for Enter, unless it adds a line or confirms a word of an input method. */
export function isSubmit({ key, shiftKey, nativeEvent }: KeyboardEvent): boolean {
  return key === "Enter" && !shiftKey && !nativeEvent.isComposing;
}

export function IconButton({ label, icon: Icon, className = "", ...rest }: IconProps): ReactNode {
  return (
    <button
      type="button"
      className={`icon ${className}`}
      aria-label={label}
      title={label}
      {...rest}
    >
      <Icon aria-hidden />
    </button>
  );
}

export function CopyButton({ label, text }: { label: string; text: () => string }): ReactNode {
  const [state, setState] = useState<keyof typeof COPY>("idle");
  useEffect(() => {
    const timer = setTimeout(() => setState("idle"), COPIED_MS);
    return () => clearTimeout(timer);
  }, [state]);

  async function copy(): Promise<void> {
    await navigator.clipboard.writeText(text());
    setState("done");
  }

  const look = COPY[state] ?? { label, icon: Copy };
  return <IconButton {...look} onClick={() => void copy().catch(() => setState("failed"))} />;
}
