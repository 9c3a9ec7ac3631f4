// The contract with the test, for the Node applications. See README.md.

import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

export const { RING_HOST: host, RING_PORT: port } = process.env;
export const needsTags = Number(process.env.NODES_PER_RACK) > 1;

const input = createInterface({ input: process.stdin })[Symbol.asyncIterator]();

export function printVersions(...packages) {
  const version = (name) => JSON.parse(readFileSync(`node_modules/${name}/package.json`)).version;
  console.log("versions", packages.map((name) => `${name} ${version(name)}`).join(", "));
}

export async function pause(word) {
  console.log(word);
  await input.next();
}

export async function waitFor(what, condition) {
  const end = Date.now() + 120_000;
  while (!(await condition())) {
    if (Date.now() > end) throw new Error(`waited 120 s for ${what}`);
    await sleep(100);
  }
}
