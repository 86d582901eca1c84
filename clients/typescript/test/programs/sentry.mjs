// Prints what Sentry would send for the instrumented program, with the middleware of the module in RECIPE.

import * as Sentry from "@sentry/node";

const items = [];
Sentry.init({
  dsn: "http://key@sentry.invalid/1",
  tracesSampleRate: 1,
  enableOpenTelemetrySetup: process.env.WITH_OPENTELEMETRY === "true",
  transport: () => ({ send: async ([, sent]) => (items.push(...sent), {}), flush: async () => true }),
});

const { sentry } = await import(process.env.RECIPE);
const { produce, consume } = await import("./instrumented.mjs");
await Sentry.startSpan({ name: "request" }, produce);
await consume([sentry]);
await Sentry.close();

const sent = (wanted) => items.filter(([{ type }]) => type === wanted).map(([, body]) => body);
const errors = sent("event").map(({ exception, tags }) => [exception.values[0].value, tags]);
console.log(JSON.stringify({ errors, spans: sent("span").flatMap((batch) => batch.items) }));
