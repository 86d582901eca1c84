import { Worker as Thread } from "node:worker_threads";

// A thread has its own trust store, and must reach the same servers.
const SYSTEM_CA = "--use-system-ca";

/** A thread that keeps no process alive, and runs none of the application's loaders and preloaded modules. */
export function startThread(
  source: string,
  workerData: unknown,
  onError: (error: unknown) => void,
): Thread | undefined {
  try {
    const thread = new Thread(source, {
      eval: true,
      workerData,
      execArgv: [...process.execArgv, process.env.NODE_OPTIONS].join().includes(SYSTEM_CA) ? [SYSTEM_CA] : [],
      env: { ...process.env, NODE_OPTIONS: "" },
    });
    thread.on("error", onError).unref();
    return thread;
  } catch (error) {
    onError(error);
    return undefined;
  }
}
