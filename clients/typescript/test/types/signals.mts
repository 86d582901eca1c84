// Compiled by `npm run lint`, and never run.

import { type ActiveJob, Client, defineJob, type Handler } from "acta-client";

type Same<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;
declare function typeOf<Actual>(value: Actual): { is<Expected>(same: Same<Actual, Expected>): void };

interface Signals {
  say: string;
  approve: { at: Date };
  stop: void;
}

const client = new Client();
const untyped = defineJob<string>({ name: "plain", queue: "plain/chats" });
const chat = defineJob<string>({ name: "chat", queue: "plain/chats" }).receiving<Signals>().returning<number>();
const added = await client.enqueue(chat, "hello");

await client.signal(added, "say", "more");
await client.signal(chat.ref("key"), "approve", { at: new Date() }, { idempotencyKey: "once" });
await client.signal(added, "stop");
await client.signal(added.id, "any", 1);
await client.signal(untyped.ref("key"), "any");
typeOf(await client.result(added)).is<number>(true);
// @ts-expect-error: the name is misspelt
await client.signal(added, "sya", "more");
// @ts-expect-error: the payload is that of another signal
await client.signal(chat.ref("key"), "say", { at: new Date() });
// @ts-expect-error: the payload is missing
await client.signal(added, "say");

declare function helper(job: ActiveJob<string>): Promise<number>;
const worker = client.worker("plain/chats").handle(chat, helper);
declare const handler: Handler<string, number>;
worker.handle(chat, handler);

worker.handle(chat, async (job) => {
  typeOf(await job.takeSignals("say", { step: "inbox" })).is<string[]>(true);
  typeOf(await job.waitForSignal("approve", { step: "approval" })).is<{ at: string }>(true);
  typeOf(await job.waitForSignal("stop", { step: "stop", timeout: "1h" })).is<null | undefined>(true);
  // @ts-expect-error: the name is misspelt
  await job.takeSignals("sya", { step: "inbox" });
  // @ts-expect-error: the name is misspelt
  await job.waitForSignal("aprove", { step: "approval" });
  return helper(job);
});

worker.handle(untyped, async (job) => {
  typeOf(await job.takeSignals("any", { step: "inbox" })).is<unknown[]>(true);
  typeOf(await job.takeSignals<Date>("any", { step: "inbox" })).is<string[]>(true);
  typeOf(await job.waitForSignal<number>("any", { step: "one" })).is<number>(true);
});
