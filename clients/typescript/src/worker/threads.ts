import { Worker as Thread, type WorkerOptions } from "node:worker_threads";

/** The folder of this file. A bundle that is an ES module has none. */
export const FOLDER = typeof __dirname === "string" ? __dirname : "";

/** A thread that keeps no process alive, and runs none of the application's loaders and preloaded modules. */
export function startThread(
  file: string,
  options: WorkerOptions,
  onError: (error: unknown) => void,
): Thread | undefined {
  try {
    const thread = new Thread(file, { ...options, execArgv: [], env: { ...process.env, NODE_OPTIONS: "" } });
    thread.on("error", onError).unref();
    return thread;
  } catch (error) {
    onError(error);
    return undefined;
  }
}
