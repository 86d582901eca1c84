// Compiled by `npm run lint`, and never run.

import { Client, defineJob, type Job, type JobPage } from "acta-client";

type Same<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;
declare function typeOf<Actual>(value: Actual): { is<Expected>(same: Same<Actual, Expected>): void };

const client = new Client();
const chat = defineJob<string>({ name: "chat", queue: "plain/chats" }).receiving<{ say: string }>().returning<number>();
const original = await client.enqueue(chat, "hello");
declare const dryRun: boolean;

const forked = await client.fork(original, { fromStep: "llm-17" });
typeOf(forked.id).is<string>(true);
typeOf(await client.result(forked)).is<number>(true);
// @ts-expect-error: the signal's payload is a string
await client.signal(forked, "say", 1);
// @ts-expect-error: a dry run adds no job
await client.result(await client.fork(original, { fromStep: "llm-17", dryRun: true }));
const either = await client.fork(original, { fromStep: "llm-17", dryRun });
typeOf(either.id).is<string | undefined>(true);
if (either.id !== undefined) typeOf(await client.result(either)).is<number>(true);

const queue = client.queue(chat.queue);
declare const customer: string | undefined;
typeOf(await queue.find({ status: ["waiting", "running"], limit: 20, cursor: undefined })).is<JobPage>(true);
for await (const job of queue.find({ metadata: { customer: "acme" } })) typeOf(job).is<Job>(true);
// @ts-expect-error: the value may be missing
await queue.find({ metadata: { customer }, limit: 20 });

client.worker(queue).configure({ retention: "7d", maxAttempts: null }).limit("model", { rate: "2/1s" });
