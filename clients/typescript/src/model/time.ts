import { clearTimeout, performance, setTimeout } from "../runtime/timers.js";
import { ValidationError } from "./errors.js";

/** Milliseconds, or whole numbers with units, such as `"250ms"`, `"90s"`, `"1h30m"` or `"7d"`. */
export type Duration = number | string;

/** A `Date`, RFC 3339 with a zone, or a duration from now. */
export type Time = Date | Duration;

/** A time, or milliseconds that the ledger measures from its own clock. */
export type Moment = Date | number;

const DURATION = /^(?=\d)(?:(\d+)d ?)?(?:(\d+)h ?)?(?:(\d+)m(?!s) ?)?(?:(\d+)s ?)?(?:(\d+)ms)?$/;
const UNITS_MS = [86_400_000, 3_600_000, 60_000, 1000, 1];
const RFC_3339 = /^(\d{4}-\d\d-\d\d)[T ]\d\d:\d\d(?::\d\d(?:\.\d+)?)?(?:Z|[+-]\d\d:\d\d)$/i;
const MAX_DURATION_MS = 365_000 * 86_400_000;
const MAX_TIME_MS = 253_402_128_000_000;
// As a duration this is 31 years, and as a time the year 2001.
const EPOCH_LIKE_MS = 1e12;
// `setTimeout` fires at once for anything longer.
const MAX_TIMER_MS = 2 ** 31 - 1;

export function milliseconds(what: string, value: Duration, least = 0): number {
  let total = typeof value === "number" ? Math.ceil(value) : NaN;
  const parts = typeof value === "string" ? DURATION.exec(value) : null;
  if (parts) total = UNITS_MS.reduce((sum, unit, index) => sum + unit * Number(parts[index + 1] ?? 0), 0);
  if (total >= least && total <= MAX_DURATION_MS) return total;
  throw new ValidationError(
    `${what} must be milliseconds or a duration such as "90s" or "1h30m", from ${least} ms to 1,000 years`,
  );
}

/** Like `milliseconds`, but accepts `Infinity`. */
export function limitMs(what: string, value: Duration): number {
  return value === Infinity ? value : milliseconds(what, value);
}

export function span(what: string, value: Duration, least = 0): string {
  return `${milliseconds(what, value, least)}ms`;
}

export function moment(what: string, value: Time): Moment {
  if (typeof value === "number" && value >= EPOCH_LIKE_MS) {
    throw new ValidationError(`${what} is a number, which means milliseconds from now; pass a Date for a time`);
  }
  if (typeof value === "number" || (typeof value === "string" && DURATION.test(value)))
    return milliseconds(what, value);
  const time = typeof value === "string" ? parseTime(value) : Number((value as Partial<Date> | null)?.getTime?.());
  if (time >= 0 && time <= MAX_TIME_MS) return new Date(time);
  throw new ValidationError(
    `${what} must be a valid Date from 1970 to 9999, RFC 3339 with a zone, or a duration such as "5m"`,
  );
}

function parseTime(text: string): number {
  const day = RFC_3339.exec(text)?.[1];
  // `Date.parse` turns 30 February into a day in March.
  return day && new Date(day).getUTCDate() === Number(day.slice(8)) ? Date.parse(text) : NaN;
}

/** With `nowMs`, a duration becomes a time. Without it, the server does that. */
export function formatMoment(value: Moment, nowMs?: number): string {
  if (typeof value !== "number") return value.toISOString();
  return nowMs === undefined ? `${value}ms` : new Date(Math.ceil(nowMs) + value).toISOString();
}

/** `setTimeout` for any delay, including `Infinity`. Returns a function that cancels it. */
export function startTimer(delayMs: number, fire: () => void): () => void {
  let timer: NodeJS.Timeout;
  const arm = (leftMs: number) => {
    timer =
      leftMs > MAX_TIMER_MS
        ? setTimeout(arm, MAX_TIMER_MS, leftMs - MAX_TIMER_MS)
        : setTimeout(fire, Math.max(leftMs, 0));
  };
  arm(delayMs);
  return () => clearTimeout(timer);
}

/** A timer that a transfer starts again whenever it moves. */
export class Countdown {
  #cancel: (() => void) | undefined;
  #ended = false;
  #dueMs = Infinity;

  constructor(
    private readonly delayMs: number,
    private readonly fire: () => void,
  ) {}

  /** How long ago it should have fired. */
  get lateMs(): number {
    return performance.now() - this.#dueMs;
  }

  restart(): void {
    this.stop();
    this.#dueMs = performance.now() + this.delayMs;
    if (!this.#ended) this.#cancel = startTimer(this.delayMs, this.fire);
  }

  stop(): void {
    this.#cancel?.();
  }

  /** Stops it for good. */
  end(): void {
    this.#ended = true;
    this.stop();
  }
}
