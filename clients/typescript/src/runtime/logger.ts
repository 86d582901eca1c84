import { ValidationError } from "../model/errors.js";
import { CAUSED_BY, revive, summarize, traceOf } from "../model/thrown.js";

/** Where the client reports what it cannot throw. `console`, pino and winston all fit. */
export interface Logger {
  warn(message: string): void;
  /** Takes each final failure of a job, with what the handler threw. Without this method, `warn` gets the message. */
  error?(message: string, error: unknown): void;
}

const STANDARD: Required<Logger> = {
  warn: (message) => console.warn(`acta: ${message}`),
  error(message, error) {
    // The console prints every property of an error, and those of HTTP clients hold credentials.
    const summary = summarize(error);
    // A rejection by a business rule is no bug, so its stack would only alarm. Its cause may be one.
    if (summary.name === "BusinessError" && !summary.stack.includes(CAUSED_BY)) console.error("acta:", message);
    else console.error("acta:", `${message}\n`, revive(summary));
  },
};

/** Wraps a logger, so that its own failure cannot end a heartbeat or a settle. */
export function guard(logger: Logger = STANDARD): Logger {
  if (typeof (logger as Partial<Logger> | null)?.warn !== "function")
    throw new ValidationError("logger must have a method `warn`");
  const warn = (message: string) => {
    try {
      logger.warn(message);
    } catch {
      STANDARD.warn(message);
    }
  };
  return {
    warn,
    error(message, error) {
      // Some loggers, such as pino, drop a second argument.
      const whole = `${message}\n${traceOf(error)}`;
      try {
        if (!logger.error) warn(whole);
        else if (logger === STANDARD || logger === console) STANDARD.error(message, error);
        else logger.error(whole, error);
      } catch {
        warn(whole);
      }
    },
  };
}
