import { ValidationError } from "./errors.js";

/** Where the client reports what it cannot throw. `console`, pino and winston all fit. */
export interface Logger {
  warn(message: string): void;
}

const STANDARD: Logger = { warn: (message) => console.warn(`acta: ${message}`) };

/** Wraps a logger, so that its own failure cannot end a heartbeat or a settle. */
export function guard(logger: Logger = STANDARD): Logger {
  if (typeof (logger as Partial<Logger> | null)?.warn !== "function")
    throw new ValidationError("logger must have a method `warn`");
  return {
    warn(message) {
      try {
        logger.warn(message);
      } catch {
        STANDARD.warn(message);
      }
    },
  };
}
