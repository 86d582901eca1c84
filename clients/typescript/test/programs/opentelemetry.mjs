// Prints the spans of the instrumented program.

import { trace } from "@opentelemetry/api";
import { registerInstrumentations } from "@opentelemetry/instrumentation";
import { HttpInstrumentation } from "@opentelemetry/instrumentation-http";
import { MySQL2Instrumentation } from "@opentelemetry/instrumentation-mysql2";
import { PgInstrumentation } from "@opentelemetry/instrumentation-pg";
import { InMemorySpanExporter, SimpleSpanProcessor } from "@opentelemetry/sdk-trace";
import { registerTracing } from "./register-tracing.mjs";

const exporter = new InMemorySpanExporter();
registerTracing(new SimpleSpanProcessor({ exporter }));
registerInstrumentations({
  instrumentations: [new HttpInstrumentation(), new PgInstrumentation(), new MySQL2Instrumentation()],
});

const { produce, consume } = await import("./instrumented.mjs");
await trace.getTracer("test").startActiveSpan("request", (span) => produce().then(() => span.end()));
await consume();

const spans = exporter.getFinishedSpans().map((span) => ({
  name: span.name,
  scope: span.instrumentationScope.name,
  hasFailed: span.status.message !== undefined,
  trace: span.spanContext().traceId,
  links: span.links.map(({ context }) => context.traceId),
}));
console.log(JSON.stringify(spans));
