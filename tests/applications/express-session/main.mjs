// An Express site in two regions, with sessions in connect-redis. That store sends only plain commands.

import assert from "node:assert/strict";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { RedisStore } from "connect-redis";
import express from "express";
import session from "express-session";
import { createClient } from "redis";
import { host, pause, port, printVersions } from "./contract.mjs";

// The partition lasts longer than this, so only touches keep a session alive.
const LIFETIME_MS = 10_000;

async function startSite(ringHost) {
  const client = await createClient({ url: `redis://${ringHost}:${port}` }).connect();
  const site = express();
  site.use(session({
    store: new RedisStore({ client }), secret: "only for this test",
    resave: false, saveUninitialized: false, rolling: true, cookie: { maxAge: LIFETIME_MS },
  }));
  const showCart = (request, response) => response.json(request.session?.items ?? 0);
  site.get("/cart", showCart);
  site.get("/add", (request, response) => {
    request.session.items = (request.session.items ?? 0) + 1;
    showCart(request, response);
  });
  site.get("/logout", (request, _, next) => request.session.destroy(next), showCart);
  const server = site.listen(0, "127.0.0.1");
  await once(server, "listening");
  return `http://127.0.0.1:${server.address().port}`;
}

// A browser knows what its cart must hold.
class Browser {
  cookie = "";
  items = 0;

  async visit(site, path) {
    this.items = { "/add": this.items + 1, "/cart": this.items, "/logout": 0 }[path];
    const response = await fetch(site + path, { headers: { cookie: this.cookie } });
    this.cookie ||= response.headers.get("set-cookie").split(";")[0];
    assert.equal(await response.text(), String(this.items), `${site}${path}`);
    return this;
  }
}

const logIn = (site) => new Browser().visit(site, "/add");

// These browsers have logged in at the other site.
async function browse(site, other, [buyer, reader, leaver]) {
  // A tab that stays open at the other site must not undo the logout.
  const tab = Object.assign(new Browser(), leaver);
  await leaver.visit(site, "/logout");
  const newcomer = await logIn(site);
  for (const end = Date.now() + 1.2 * LIFETIME_MS; Date.now() < end; await sleep(50)) {
    await buyer.visit(site, "/add");
    await newcomer.visit(site, "/add");
    await reader.visit(site, "/cart");
    await tab.visit(other, "/cart");
  }
  return [buyer, reader, leaver, newcomer];
}

printVersions("express-session", "connect-redis", "redis");
const sites = await Promise.all([host, process.env.FOLLOWING_HOST].map(startSite));
const known = await Promise.all(sites.map((site) => Promise.all([site, site, site].map(logIn))));
await pause("halfway");
const browsers = (await Promise.all(sites.map((site, at) => browse(site, sites[1 - at], known[1 - at])))).flat();
await pause("finished");
for (const browser of browsers) {
  for (const site of sites) await browser.visit(site, "/cart");
}
console.log(`result both sites show the carts ${browsers.map((browser) => browser.items)}`);
process.exit(0);
