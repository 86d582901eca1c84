import assert from "node:assert/strict";
import { context, SpanKind, SpanStatusCode, trace } from "@opentelemetry/api";
import { InMemorySpanExporter, SimpleSpanProcessor } from "@opentelemetry/sdk-trace";
import { BusinessError } from "acta-client";
import { registerTracing } from "./programs/register-tracing.mjs";
import { startProxy } from "./proxy.mjs";
import { fixture, sharedServer, test } from "./support.mjs";

const server = await sharedServer();
const exporter = new InMemorySpanExporter();
registerTracing(new SimpleSpanProcessor({ exporter }));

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

/** The spans of one job, in the order in which they have ended. */
async function spansOf(handler, options) {
  const { queue, worker } = fixture(server);
  let added;
  const { traceId } = await within(async () => (added = await queue.enqueue(null, { name: "job", ...options })));
  await server.skipUntilFinished(added, worker(handler), { recordFailures: true });
  return exporter.getFinishedSpans().filter((span) => span.spanContext().traceId === traceId);
}

const parentOf = (span, spans) => spans.find((each) => each.spanContext().spanId === span.parentSpanContext.spanId);

test("a step that runs has a span, which is current in its function, and a replayed one has none", async () => {
  const spans = await spansOf(
    async (job) => {
      await job.step("page-12 of b7f3", () => trace.getTracer("test").startSpan("query").end());
      await job.step("charge", () => job.attempts > 1 || Promise.reject(new RangeError("declined")));
    },
    { maxAttempts: 2 },
  );
  assert.deepEqual(
    spans.map((span) => [span.name, parentOf(span, spans)?.name, span.status.message, span.attributes["error.type"]]),
    [
      ["query", "step page-* of *", undefined, undefined],
      ["step page-* of *", "process job", undefined, undefined],
      ["step charge", "process job", "declined", "RangeError"],
      ["process job", undefined, "RangeError: declined", "RangeError"],
      ["step charge", "process job", undefined, undefined],
      ["process job", undefined, undefined, undefined],
    ],
  );
  const [, page, failed, process] = spans;
  assert.deepEqual([page.kind, page.attributes], [SpanKind.INTERNAL, { "acta.step.name": "page-12 of b7f3" }]);
  assert.deepEqual(
    [failed.status.code, failed.events[0].attributes["exception.type"]],
    [SpanStatusCode.ERROR, "RangeError"],
  );
  assert.equal(process.attributes["messaging.operation.name"], "process");
  assert.deepEqual(
    [page, process].map((span) => span.instrumentationScope.name),
    ["acta-client/steps", "acta-client"],
  );
});

test("a step keeps the rest of the context, and a hold that leaves it is no error", async () => {
  const key = Symbol("key");
  let seen;
  const spans = await spansOf((job) => {
    const work = () => ((seen = context.active().getValue(key)), job.fence > 1 || job.holdLimit("1h"));
    return context.with(context.active().setValue(key, "kept"), () => job.step("call", work));
  });
  assert.deepEqual(
    [seen, spans[0].name, spans[0].status.code, spans[0].events],
    ["kept", "step call", SpanStatusCode.UNSET, []],
  );
});

test("a wait has one span, in the run that first reaches it", async () => {
  const until = new Date((await server.now()).getTime() + 3_600_000);
  const spans = await spansOf(async (job) => {
    if (job.name === "child") return;
    await job.sleep(until, { step: "turn 1" });
    await job.waitForSignal("paid", { step: "paid", timeout: "1h" });
    await job.spawn("parts", [{ name: "child" }]);
    await job.waitForChildren({ step: "parts" });
  });
  const inner = spans.filter(({ kind }) => kind === SpanKind.INTERNAL);
  assert.deepEqual(
    inner.map((span) => [span.name, parentOf(span, spans).name]),
    ["sleep turn *", "wait paid", "wait parts"].map((name) => [name, "process job"]),
  );
  const [sleep, { "acta.wait.until": timeout, ...signal }, children] = inner.map(({ attributes }) => attributes);
  assert.deepEqual(
    [sleep["acta.wait.kind"], sleep["acta.wait.name"], new Date(sleep["acta.wait.until"])],
    ["sleep", "turn 1", until],
  );
  assert.deepEqual(
    [signal, new Date(timeout) > until],
    [{ "acta.wait.kind": "signal", "acta.wait.name": "paid", "acta.wait.signal": "paid" }, true],
  );
  assert.deepEqual(children, { "acta.wait.kind": "children", "acta.wait.name": "parts" });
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
