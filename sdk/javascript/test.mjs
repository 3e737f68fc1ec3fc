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

const name = () => `js-${randomUUID()}`;

test("a call that blocks the event loop for longer than the TTL keeps the lock", async () => {
  await withLock(name(), async (signal) => {
    execFileSync("sleep", ["5"]);
    await sleep(1500);
    assert.equal(signal.aborted, false);
  }, { ttl: 2 });
});

test("a task that would wait for itself gets an error, and others wait", async () => {
  const lock = name();
  await withLock(lock, async () => {
    await assert.rejects(withLock(lock, () => {}), /wait for itself/);
  });
  let inside = 0;
  await Promise.all([1, 2, 3].map(() => withLock(lock, async () => {
    assert.equal(++inside, 1);
    await sleep(50);
    inside--;
  })));
});

test("the caller's signal ends the wait, and the work", async () => {
  const lock = name(), soon = () => ({ signal: AbortSignal.timeout(500) });
  const holder = withLock(lock, () => sleep(2000));
  await sleep(200);
  await assert.rejects(withLock(lock, () => {}, soon()), { name: "TimeoutError" });
  await holder;
  const work = (signal) => sleep(20000, null, { signal });
  await assert.rejects(withLock(lock, work, soon()), { name: "AbortError" });
});

test("a round runs until it is done", async () => {
  const lock = name(), tonight = { round: "2026-12-22", attempts: 2 };
  await assert.rejects(withLock(lock, () => { throw new TypeError("mine"); }, tonight), /mine/);
  await withLock(lock, () => {}, tonight);
  await assert.rejects(withLock(lock, () => {}, tonight), { name: "Held" });
  await withLock(lock, () => {}, { round: "2026-12-23" });
});

test("the end of a round finds another sidecar", async (t) => {
  const { hostname, port } = new URL(process.env.SIDELOCK_SERVER), silent = net.createServer(() => {});
  await new Promise((done) => silent.listen(port, "127.0.0.253", done));
  t.after(() => silent.close());
  const log = t.mock.method(console, "error", () => {}), found = [{ address: hostname, family: 4 }];
  t.mock.method(dns, "lookup", (host, { all }, done) => {
    if (all) done(null, [...found]);
    else done(null, found[0].address, 4);
  });
  const lock = name(), tonight = { round: "2026-12-22", server: `localhost:${port}` };
  await withLock(lock, () => found.unshift({ address: "127.0.0.253", family: 4 }), tonight);
  assert.match(log.mock.calls[0].arguments[0], /the round is done/);
  delete tonight.server;
  await assert.rejects(withLock(lock, () => {}, tonight), { code: "round_done" });
});

test("an outage is logged once while waiting to lead", async (t) => {
  const log = t.mock.method(console, "error", () => {});
  const signal = AbortSignal.timeout(2500), options = { server: "127.0.0.1:1", patience: 0, signal };
  await assert.rejects(onLeading(name(), () => {}, options));
  assert.equal(log.mock.callCount(), 1);
});

test("an empty value is not the same as none", async () => {
  await withLock(name(), async (signal, token, saved) => {
    await saved.save("");
    assert.equal((await saved.load())?.length, 0);
    await saved.save();
    assert.equal(await saved.load(), undefined);
    await assert.rejects(saved.save(4), TypeError);
  });
});

test("a wrong parameter is named", async () => {
  await assert.rejects(withLock(17, () => {}), /name must be a string/);
  await assert.rejects(withLock(name(), () => {}, { wait: "1s" }), /wait must be a number/);
  await assert.rejects(withLock(name(), () => {}, { ttl: "5m" }), /ttl must be a number/);
});

test("what the work returns or throws comes through", async () => {
  assert.equal(await withLock(name(), () => 7), 7);
  await assert.rejects(withLock(name(), () => { throw new TypeError("mine"); }), /mine/);
});

test("what still runs when the work has ended hears of it", async () => {
  const lock = name();
  let rest;
  await assert.rejects(withLock(lock, (signal) => {
    rest = sleep(20000, null, { signal });
    return Promise.all([rest, Promise.reject(new TypeError("mine"))]);
  }), /mine/);
  await assert.rejects(rest, { name: "AbortError" });
});

test("the work does not begin if the lock is lost at once", async (t) => {
  const lock = name(), { write } = http.ClientRequest.prototype;
  const curl = (path, ...args) =>
    JSON.parse(execFileSync("curl", ["-sS", ...args, `${process.env.SIDELOCK_SERVER}/v1/${path}`]));
  let lease;
  t.mock.method(http.ClientRequest.prototype, "write", function (line) {
    write.call(this, line);
    const call = JSON.parse(line);
    if (call.do === "hold") lease ??= call.lease;
    if (call.do !== "alive" || !lease) return;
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

test("a process without free file descriptors keeps and releases its lock", () => {
  const program = `
    const { withLock } = require("./sidelock.cjs"), { openSync, closeSync } = require("fs");
    withLock("${name()}", async () => {
      const files = [];
      try { for (;;) files.push(openSync("/dev/null")); } catch {}
      await new Promise((done) => setTimeout(done, 1000));
      setTimeout(() => files.forEach(closeSync), 500);
      return "done";
    }).then(console.log);`;
  const limited = ["-c", 'ulimit -n 60 && exec "$0" -e "$1"', process.execPath, program];
  const env = { ...process.env, SIDELOCK_API_CA: "package.json" }; // any file
  const options = { cwd: fileURLToPath(new URL(".", import.meta.url)), encoding: "utf8", env };
  assert.equal(execFileSync("sh", limited, options), "done\n");
});
