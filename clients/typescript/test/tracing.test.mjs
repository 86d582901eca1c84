import assert from "node:assert/strict";
import { SpanKind, SpanStatusCode, trace } from "@opentelemetry/api";
import { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } from "@opentelemetry/sdk-trace-node";
import { BusinessError } from "acta-client";
import { startProxy } from "./proxy.mjs";
import { fixture, sharedServer, test } from "./support.mjs";

const server = await sharedServer();
const exporter = new InMemorySpanExporter();
new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }).register();

/** Runs `work` in a new span, and returns that span's context. */
const within = (work) =>
  trace.getTracer("test").startActiveSpan("request", (span) => work().then(() => span.spanContext()));

test("the handler's span is a child of the enqueue, and the parent of its spawns", async () => {
  const { queue, drain } = fixture(server);
  const request = await within(() => queue.enqueue(null, { name: "parent" }));
  await queue.enqueue(null, { name: "untraced" });
  const handler = (job) =>
    job.name === "parent" ? job.spawn("one", [{ name: "child" }]) : Promise.reject(new BusinessError("no"));
  await within(() => drain(handler));

  const [parent, child, untraced] = ["parent", "child", "untraced"].map((name) => {
    return exporter.getFinishedSpans().find((span) => span.name === `process ${name}`);
  });
  assert.deepEqual([parent.kind, parent.parentSpanContext.spanId], [SpanKind.CONSUMER, request.spanId]);
  assert.deepEqual(
    [child.spanContext().traceId, child.parentSpanContext.spanId],
    [request.traceId, parent.spanContext().spanId],
  );
  assert.deepEqual(
    [parent.status.code, child.status],
    [SpanStatusCode.UNSET, { code: SpanStatusCode.ERROR, message: "no" }],
  );
  assert.equal(untraced.parentSpanContext, undefined);
});

test("the context is a header, so a repeat from another span is still a repeat", async (context) => {
  const proxy = await startProxy(context, server);
  const { queue } = fixture(proxy);
  const ids = [];
  const enqueue = async () => ids.push((await queue.enqueue(1, { idempotencyKey: "k" })).id);
  const { traceId, spanId } = await within(enqueue);
  await within(enqueue);
  const [{ headers, body }] = proxy.requests;
  assert.deepEqual(
    [ids[0], headers.traceparent, body],
    [ids[1], `00-${traceId}-${spanId}-01`, { items: [{ payload: 1 }] }],
  );
});

test("in a transaction, the context is in the item", async () => {
  let options;
  const connection = { dialect: "mysql", query: (_, parameters) => (options = JSON.parse(parameters[5])) };
  const { traceId, spanId } = await within(() => fixture(server).queue.enqueue(1, { connection }));
  assert.deepEqual(options, { traceparent: `00-${traceId}-${spanId}-01` });
});
