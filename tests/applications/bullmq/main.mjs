// BullMQ. No job may be lost or run twice, although the jobs do not guard against a repeat.

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { Queue, Worker } from "bullmq";
import { host, needsTags, pause, port, printVersions, waitFor } from "./contract.mjs";

const JOBS = 1000;
const options = {
  // `socketTimeout` reconnects. It must be longer than a worker blocks, which is 10 s at most.
  connection: { host, port, connectTimeout: 2000, socketTimeout: 15000, maxRetriesPerRequest: null },
  // Kvrocks reports Redis 4.0.0, which BullMQ rejects.
  skipVersionCheck: process.env.STORE_KIND === "kvrocks",
  ...(needsTags && { prefix: "{bull}" }),
};
// After a lost delivery, the job returns to the queue within these times. Both default to 30 s.
const recovery = { lockDuration: 20000, stalledInterval: 2000 };

printVersions("bullmq", "ioredis");
const runs = Array(JOBS).fill(0);
const work = async (job) => void runs[job.data.number]++;
const queue = new Queue("jobs", options);
const connection = { ...options.connection, host: process.env.WORKER_HOST ?? host };
const workers = [1, 2, 3].map(() => new Worker("jobs", work, { ...options, ...recovery, connection, concurrency: 2 }));
for (const part of [queue, ...workers]) part.on("error", (error) => console.error(error.message));

async function runJobs(from, to) {
  for (let number = from; number < to; number++) {
    // ioredis repeats a command after a reconnect. The job's id makes that harmless.
    await queue.add("work", { number }, { jobId: `job-${number}`, delay: number % 100 ? 0 : 200 });
    await sleep(5);
  }
  await waitFor(`${to} completed jobs`, async () => (await queue.getCompletedCount()) === to);
}

await runJobs(0, JOBS / 2);
await pause("halfway");
await runJobs(JOBS / 2, JOBS);
await Promise.all([queue, ...workers].map((part) => part.close()));
assert.deepEqual([...runs.entries()].filter(([, count]) => count !== 1), []);
await pause("finished");
console.log(`result ${JOBS} jobs ran once`);
process.exit(0);
