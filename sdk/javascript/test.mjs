// JavaScript-specific tests. The conformance test (sdk/README.md) covers sidecar failures.
// Run: SIDELOCK_SERVER=URL node --test test.mjs
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import dns from "node:dns";
import http from "node:http";
import net from "node:net";
import test from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { Held, onLeading, withLock } from "./sidelock.cjs";

const uniqueName = () => `js-${randomUUID()}`;

test("keeps the lock while the event loop is blocked for longer than the TTL", async () => {
  await withLock(uniqueName(), async (signal) => {
    execFileSync("sleep", ["5"]);
    await sleep(1500);
    assert.equal(signal.aborted, false);
  }, { ttl: 2 });
});

test("rejects a reentrant acquire and queues other tasks", async () => {
  const lock = uniqueName();
  await withLock(lock, async () => {
    await assert.rejects(withLock(lock, () => {}), /would deadlock/);
  });
  let inside = 0;
  await Promise.all([1, 2, 3].map(() => withLock(lock, async () => {
    assert.equal(++inside, 1);
    await sleep(50);
    inside--;
  })));
});

test("the caller's signal cancels both the wait and the callback", async () => {
  const lock = uniqueName(), withTimeout = () => ({ signal: AbortSignal.timeout(500) });
  const holder = withLock(lock, () => sleep(2000));
  await sleep(200);
  await assert.rejects(withLock(lock, () => {}, withTimeout()), { name: "TimeoutError" });
  await holder;
  const work = (signal) => sleep(20000, null, { signal });
  await assert.rejects(withLock(lock, work, withTimeout()), { name: "AbortError" });
});

test("retries a round until it is done", async () => {
  const lock = uniqueName(), nightly = { round: "2026-12-22", max_attempts: 2 };
  await assert.rejects(withLock(lock, () => { throw new TypeError("boom"); }, nightly), /boom/);
  await withLock(lock, () => {}, nightly);
  await assert.rejects(withLock(lock, () => {}, nightly), { name: "Held" });
  await withLock(lock, () => {}, { round: "2026-12-23" });
});

test("fails over to another sidecar to report a completed round", async (t) => {
  const { hostname, port } = new URL(process.env.SIDELOCK_SERVER), hungServer = net.createServer(() => {});
  await new Promise((resolve) => hungServer.listen(port, "127.0.0.253", resolve));
  t.after(() => hungServer.close());
  const log = t.mock.method(console, "error", () => {}), addresses = [{ address: hostname, family: 4 }];
  t.mock.method(dns, "lookup", (host, { all }, callback) => {
    if (all) callback(null, [...addresses]);
    else callback(null, addresses[0].address, 4);
  });
  const lock = uniqueName(), nightly = { round: "2026-12-22", server: `localhost:${port}` };
  await withLock(lock, () => addresses.unshift({ address: "127.0.0.253", family: 4 }), nightly);
  assert.match(log.mock.calls[0].arguments[0], /failed to report the completed round/);
  delete nightly.server;
  await assert.rejects(withLock(lock, () => {}, nightly), { code: "round_done" });
});

test("onLeading logs an outage only once", async (t) => {
  const log = t.mock.method(console, "error", () => {});
  const signal = AbortSignal.timeout(2500), options = { server: "127.0.0.1:1", patience: 0, signal };
  await assert.rejects(onLeading(uniqueName(), () => {}, options));
  assert.equal(log.mock.callCount(), 1);
});

test("distinguishes an empty value from a missing one", async () => {
  await withLock(uniqueName(), async (signal, token, saved) => {
    await saved.save("");
    assert.equal((await saved.load())?.length, 0);
    await saved.save();
    assert.equal(await saved.load(), undefined);
    await assert.rejects(saved.save(4), TypeError);
  });
});

test("rejects invalid arguments with a descriptive error", async () => {
  await assert.rejects(withLock(17, () => {}), /name must be a string/);
  await assert.rejects(withLock(uniqueName(), () => {}, { wait: "1s" }), /wait must be a number/);
  await assert.rejects(withLock(uniqueName(), () => {}, { ttl: "5m" }), /ttl must be a number/);
});

test("propagates the callback's result or error", async () => {
  assert.equal(await withLock(uniqueName(), () => 7), 7);
  await assert.rejects(withLock(uniqueName(), () => { throw new TypeError("boom"); }), /boom/);
});

test("aborts pending operations when the callback finishes", async () => {
  const lock = uniqueName();
  let pending;
  await assert.rejects(withLock(lock, (signal) => {
    pending = sleep(20000, null, { signal });
    return Promise.all([pending, Promise.reject(new TypeError("boom"))]);
  }), /boom/);
  await assert.rejects(pending, { name: "AbortError" });
});

test("does not start the callback if the lock is lost immediately", async (t) => {
  const lock = uniqueName(), { write } = http.ClientRequest.prototype;
  const curl = (path, ...args) =>
    JSON.parse(execFileSync("curl", ["-sS", ...args, `${process.env.SIDELOCK_SERVER}/v1/${path}`]));
  let lease;
  t.mock.method(http.ClientRequest.prototype, "write", function (line) {
    write.call(this, line);
    const request = JSON.parse(line);
    if (request.op === "hold") lease ??= request.lease;
    if (request.op !== "keepalive" || !lease) return;
    const first = lease;
    lease = "";
    setImmediate(() => { // block the event loop so that the response and the loss arrive together
      curl(`locks/${lock}`, "-XDELETE", `-dlease=${first}`);
      while (curl(`clients?prefix=${lock}`).total); // until the sidecar has reported the loss
      curl(`locks/${lock}`, "-downer=rival", "-dttl=5s");
    });
  });
  await assert.rejects(withLock(lock, () => {}, { wait: 0 }), Held);
});

test("keeps and releases the lock when file descriptors are exhausted", () => {
  const program = `
    const { withLock } = require("./sidelock.cjs"), { openSync, closeSync } = require("fs");
    withLock("${uniqueName()}", async () => {
      const files = [];
      try { for (;;) files.push(openSync("/dev/null")); } catch {}
      await new Promise((resolve) => setTimeout(resolve, 1000));
      setTimeout(() => files.forEach(closeSync), 500);
      return "done";
    }).then(console.log);`;
  const limited = ["-c", 'ulimit -n 60 && exec "$0" -e "$1"', process.execPath, program];
  const env = { ...process.env, SIDELOCK_API_CA: "package.json" }; // any file
  const options = { cwd: fileURLToPath(new URL(".", import.meta.url)), encoding: "utf8", env };
  assert.equal(execFileSync("sh", limited, options), "done\n");
});
