// Compiled by `npm run lint`, and never run.

import { type ActiveJob, Client, defineJob, eventStream, type StreamEvent, voids } from "acta-client";

type Same<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;
declare function typeOf<Actual>(value: Actual): { is<Expected>(same: Same<Actual, Expected>): void };

const client = new Client();
const untyped = defineJob<string>({ name: "plain", queue: "plain/chats" });
const chat = untyped
  .emitting<{ tokens: string; tool: { at: Date } }>()
  .receiving<{ say: string }>()
  .returning<number>();

declare function helper(job: ActiveJob<string>): Promise<number>;
const worker = client.worker("plain/chats").handle(chat, helper);
worker.handle(untyped, (job) => Promise.all([job.emit(1), job.emit("a", { stream: "any" })]));
worker.handle(chat, async (job) => {
  await job.emit("a", { stream: "tokens" });
  await job.emit({ at: new Date() }, { stream: "tool" });
  // @ts-expect-error: the name is misspelt
  await job.emit("a", { stream: "token" });
  // @ts-expect-error: the value is that of another name
  await job.emit("a", { stream: "tool" });
  // @ts-expect-error: the name is missing
  await job.emit("a");
  return helper(job);
});

declare const earlier: StreamEvent;
for await (const event of client.stream(await client.enqueue(chat, "hello"))) {
  if (event.type === "data" && event.stream === "tool") typeOf(event.value).is<{ at: string }>(true);
  if (event.type === "end") typeOf(event.output).is<number | null>(true);
  voids(event, earlier);
}
for await (const event of client.stream("id")) if (event.type === "data") typeOf(event.value).is<unknown>(true);

export const GET = (request: Request): Promise<Response> => eventStream(client, chat.ref("key"), request);
