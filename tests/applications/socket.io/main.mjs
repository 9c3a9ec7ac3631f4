// Three socket.io servers with the Redis adapter, and a browser at each server.
// The adapter keeps no messages, so a browser may miss some while a node fails.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { createAdapter } from "@socket.io/redis-adapter";
import { Redis } from "ioredis";
import { Server } from "socket.io";
import { io } from "socket.io-client";
import { host, pause, port, printVersions, waitFor } from "./contract.mjs";

function connect() {
  const ring = new Redis({
    host, port, connectTimeout: 2000, socketTimeout: 10000, maxRetriesPerRequest: null,
    // A repeated PUBLISH would deliver its message twice.
    autoResendUnfulfilledCommands: false,
  });
  ring.on("error", (error) => console.error(error.message));
  // A subscriber notices a silent node only if it expects an answer.
  setInterval(() => ring.ping().catch(() => {}), 2000);
  return ring;
}

// The adapter does not catch a failed PUBLISH, and Node would exit.
process.on("unhandledRejection", (error) => {
  if (error.command?.name !== "publish") throw error;
});

async function start() {
  const http = createServer().listen(0, "127.0.0.1");
  await once(http, "listening");
  const server = new Server(http, { adapter: createAdapter(connect(), connect()) });
  server.on("connection", (socket) => socket.join("room"));
  const received = [];
  const browser = io(`http://127.0.0.1:${http.address().port}`, { transports: ["websocket"] });
  browser.on("news", (message) => received.push(message));
  return { server, received };
}

printVersions("socket.io", "@socket.io/redis-adapter", "ioredis");
const sites = await Promise.all([start(), start(), start()]);
const count = (site, phase) => site.received.filter((it) => it.startsWith(phase)).length;
const MESSAGES = 300;

async function broadcast(phase) {
  for (let number = 0; number < MESSAGES; number++) {
    sites[number % sites.length].server.to("room").emit("news", `${phase} ${number}`);
    await sleep(10);
  }
}

async function broadcastWithoutLoss(phase) {
  for (const { server } of sites) {
    const browsers = () => server.in("room").fetchSockets().catch(() => []);
    await waitFor("a server to see all browsers", async () => (await browsers()).length === sites.length);
  }
  await broadcast(phase);
  await waitFor(`all messages ${phase}`, () => sites.every((site) => count(site, phase) >= MESSAGES));
}

await broadcastWithoutLoss("before");
await pause("halfway");
await broadcast("during");
await broadcastWithoutLoss("after");
for (const { received } of sites) assert.equal(new Set(received).size, received.length, "a message came twice");
await pause("finished");
const missed = sites.map((site) => MESSAGES - count(site, "during"));
console.log(`result no message came twice; during the failure the browsers missed ${missed} of ${MESSAGES}`);
process.exit(0);
