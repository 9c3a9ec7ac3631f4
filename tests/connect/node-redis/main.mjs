// Connects with node-redis. The argument is the directory where the Secret is mounted.
import { readFileSync } from "node:fs";
import { createClient } from "redis";

const binding = process.argv[2];
const url = readFileSync(`${binding}/uri`, "utf8");
const socket = url.startsWith("rediss:") ? { ca: readFileSync(`${binding}/ca.crt`) } : {};

// A program that runs for long also needs `.on("error", ...)`, or a lost connection ends it.
const client = await createClient({ url, socket }).connect();
await client.set("greeting:node-redis", "hello");
console.log(await client.get("greeting:node-redis"));
await client.close();
