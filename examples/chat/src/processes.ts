// Runs the nodes and the workers, and starts each again if it is killed.

import { spawn, type ChildProcess, type StdioOptions } from "node:child_process";
import { once } from "node:events";

const RESTART_MS = 5000;

export class Processes {
  readonly #running = new Set<ChildProcess>();
  #isStopping = false;

  /** `onFailure` is called if a process cannot start, or exits with an error. */
  constructor(private readonly onFailure: (message: string) => void) {}

  start(name: string, command: string[], variables: Record<string, string>, log?: number): void {
    if (this.#isStopping) return;
    const [program = "", ...args] = command;
    // The caller's settings for Duet are meant for another cluster.
    const inherited = Object.entries(process.env).filter(([key]) => !key.startsWith("DUET_"));
    const env = { ...Object.fromEntries(inherited), ...variables };
    const stdio: StdioOptions = ["ignore", log ?? "inherit", log ?? "inherit"];
    const child = spawn(program, args, { env, stdio });
    child.on("error", (error) => this.onFailure(`cannot start ${program}: ${error.message}`));
    if (child.pid === undefined) return;
    console.log(`${name} is process ${child.pid}`);
    this.#running.add(child);
    child.on("exit", (code) => {
      this.#running.delete(child);
      if (this.#isStopping) return;
      if (code) return this.onFailure(`${name} has exited with status ${code}`);
      console.log(`${name} has ended, and starts again in ${RESTART_MS / 1000} s`);
      setTimeout(() => this.start(name, command, variables, log), RESTART_MS);
    });
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    const ends = [...this.#running].map((child) => once(child, "exit"));
    for (const child of this.#running) child.kill("SIGKILL");
    await Promise.all(ends);
  }
}
