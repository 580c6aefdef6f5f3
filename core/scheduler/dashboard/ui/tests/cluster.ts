// Helpers that start test clusters with the gdask command, as a user would.
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { promisify } from "node:util";

const gdask = process.env.GDASK_BIN ?? "gdask";

/** Timeout for every wait in the tests, in milliseconds. */
export const patience = 90_000;

/** Retries a check until it stops throwing or the timeout expires. */
export async function eventually<T>(check: () => Promise<T>): Promise<T> {
  const end = Date.now() + patience;
  for (;;) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > end) throw error;
      await new Promise((resolve) => setTimeout(resolve, 200));
    }
  }
}

/** A child process and its captured output. */
export class Part {
  private output = "";

  constructor(private readonly child: ChildProcess) {
    for (const stream of [child.stdout, child.stderr]) {
      stream?.on("data", (text) => {
        this.output += text;
      });
    }
  }

  /** Waits for output that matches the pattern and returns the first capture group. */
  says(pattern: RegExp): Promise<string> {
    return eventually(async () => {
      const found = pattern.exec(this.output);
      if (!found) throw new Error(`no ${pattern} in: ${this.output}`);
      return found[1] ?? "";
    });
  }

  signal(name: NodeJS.Signals): void {
    this.child.kill(name);
  }

  async stop(): Promise<void> {
    if (this.child.exitCode !== null || this.child.signalCode !== null) return;
    const ended = once(this.child, "exit");
    this.child.kill("SIGTERM");
    this.child.kill("SIGCONT");
    await ended;
  }
}

/** Owns the processes and temporary files of one test. */
export class Machine {
  readonly home = mkdtempSync(join(tmpdir(), "gdask-pages-"));
  private readonly parts: Part[] = [];
  private readonly env = { PATH: process.env.PATH, HOME: this.home, DASK_ROOT_CONFIG: this.home };

  start(args: string[], env: Record<string, string> = {}, program = gdask): Part {
    const part = new Part(spawn(program, args, { cwd: this.home, env: { ...this.env, ...env } }));
    this.parts.push(part);
    return part;
  }

  /** Starts a scheduler, optionally with workers, and returns its process, address and dashboard root URL. */
  async startCluster(args: string[], env: Record<string, string> = {}) {
    const part = this.start(args, env);
    const address = await part.says(/Scheduler at: +(\S+)\n/);
    return { part, address, root: await part.says(/Dashboard at: +(\S+\/)status\n/) };
  }

  /** Starts examples/slow-job. */
  startJob(address: string, args: string[]): Part {
    return this.start(args, { DASK_SCHEDULER_ADDRESS: address }, this.built("slow-job"));
  }

  /** Returns the path of a build artifact in the same directory as the gdask binary. */
  built(name: string): string {
    return join(dirname(gdask), name);
  }

  async run(...args: string[]): Promise<string> {
    return (await promisify(execFile)(gdask, args, { cwd: this.home, env: this.env, timeout: patience })).stdout;
  }

  async close(): Promise<void> {
    for (const part of this.parts.reverse()) await part.stop();
    rmSync(this.home, { recursive: true, force: true });
  }
}

/** Returns a free port below the ephemeral range, so that the OS does not reassign it while a scheduler restarts. */
export async function freePort(): Promise<number> {
  return eventually(async () => {
    const server = createServer().listen(20_000 + Math.floor(10_000 * Math.random()), "127.0.0.1");
    await once(server, "listening");
    const { port } = server.address() as AddressInfo;
    await once(server.close(), "close");
    return port;
  });
}

export const fourWorkers = ["--n-workers=4", "--threads-per-worker=2", "--dashboard-address=127.0.0.1:0"];
