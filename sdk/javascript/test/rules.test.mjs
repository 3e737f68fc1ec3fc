// The parts of the rules in sdk/README.md that are specific to JavaScript, or that need exact sequences of messages.
import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import http from "node:http";
import test from "node:test";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import {
  TIMEOUT_MS, aborted, eventually, getLock, grantFor, newClient, runProgram, startFakeSidecar, stopClock, uniqueName,
} from "./support.mjs";

test("a stopped leader that outlasts closeTimeout is left to expire, and its late error is logged", async (t) => {
  const { client, received, warnings } = await startFakeSidecar(t, {}, { closeTimeout: "1ms" });
  const stop = new AbortController();
  let failWork;
  await assert.rejects(client.lead("a", { signal: stop.signal }, () => {
    stop.abort();
    return new Promise((resolve, reject) => (failWork = reject));
  }), { reason: "close_timeout" });
  await eventually(() => received("abandon").length > 0);
  assert.deepEqual([received("release"), received("cancel")], [[], []]);
  failWork(new Error("boom"));
  await eventually(() => /boom/.test(warnings.join()));
});

test("an error that ends a leader loop is logged once", async (t) => {
  const hold = ({ name }) => (name === "forbidden" ? [{ status: 403, code: "forbidden", detail: "denied" }] : undefined);
  const { client, warnings } = await startFakeSidecar(t, { hold });
  const fail = () => Promise.reject(new Error("database is down"));
  for (const [name, options, cause] of [["a", {}, /database/], ["forbidden", {}, /denied/], ["a", { ttl: 1 }, /ttl/]]) {
    await assert.rejects(client.lead(name, options, fail), cause);
    assert.equal(warnings.length, 1);
    assert.match(warnings[0], /will not campaign again/);
    assert.match(warnings.pop(), cause);
  }
  const stop = new AbortController();
  await client.lead("a", { signal: stop.signal }, ({ signal }) => stop.abort() ?? signal.throwIfAborted());
  assert.deepEqual(warnings, []);
});

test("work that never returns holds up neither close nor the exit of the process, and is not released", async () => {
  const name = uniqueName();
  const output = await runProgram(`
    import { Client } from "sidelock";
    const [a, b] = [1, 2].map(() => new Client({ closeTimeout: "1ms" }));
    await new Promise((started) => a.withLock("${name}", { ttl: "1h" }, () => new Promise(() => started())));
    await a.close();
    const stop = new AbortController();
    await b.lead("${uniqueName()}", { signal: stop.signal }, () => new Promise(() => stop.abort()))
      .catch(({ reason }) => console.log(reason));`);
  assert.equal(output, "close_timeout\n");
  assert.equal((await getLock(name)).state, "held");
});

test("a closed client disconnects only after its last grant has been released", async (t) => {
  const { client, received, pipelines } = await startFakeSidecar(t, {}, { closeTimeout: "1h" });
  const lock = await client.lock("a", { grace: "50ms" });
  await client.close();
  await assert.rejects(lock.release(), { reason: "client_closed" });
  assert.deepEqual([received("abandon").length, received("release").length], [0, 1]);
  await eventually(() => pipelines.every(({ closed }) => closed));
});

test("the renewals of a closed client do not keep the process alive", () => runProgram(`
  import { Client } from "sidelock";
  const client = new Client({ closeTimeout: "1h", retryTimeout: "1m" });
  await client.lock("${uniqueName()}", { grace: "50ms" });
  await client.close();`));

test("close stops a leader without a loss, and lead reports an error of the draining work", async (t) => {
  const { client, warnings } = newClient(t, { closeTimeout: "1000h" }); // too long for a timer
  await assert.rejects(client.lead(uniqueName(), async (leadership) => {
    client.close();
    await aborted(leadership.signal);
    await leadership.setValue("draining");
    throw new Error("boom", { cause: leadership.signal.reason });
  }), /boom/);
  await nextTurn(); // a loss would be logged by then
  assert.equal(warnings.length, 1);
  assert.match(warnings[0], /will not campaign again: Error: boom/);
});

test("a collected grant stays held, and its signal still reports a loss", async (t) => {
  const { client, received, warnings } = await startFakeSidecar(t, {}, { closeTimeout: "0s" });
  await client.lock("released").then((lock) => sleep(150).then(() => lock.release())); // after a tick
  await client.lock("detached").then((lock) => lock.detach());
  const signal = await client.lock("dropped").then((lock) => lock.signal);
  setFlagsFromString("--expose-gc");
  await eventually(() => runInNewContext("gc")() ?? warnings.length > 0);
  assert.deepEqual(warnings.map((warning) => /(\w+) was garbage collected/.exec(warning)[1]), ["dropped"]);
  assert.deepEqual([signal.aborted, received("release").length], [false, 1]);
  const { id, pipeline } = received("hold").at(-1);
  pipeline.write({ id, event: "lost", reason: "force_released" });
  await aborted(signal);
});

test("a callback that can never finish is logged when its grant is collected", async (t) => {
  const { client, received, warnings } = await startFakeSidecar(t, {}, { closeTimeout: "0s" });
  client.withLock("a", () => new Promise(() => {}));
  setFlagsFromString("--expose-gc");
  await eventually(() => sleep(100).then(() => runInNewContext("gc")() ?? warnings.length > 0));
  assert.match(warnings[0], /lock a was garbage collected/);
  assert.deepEqual(received("release"), []);
});

test("close does not wait out an outage for the result of a round", { timeout: TIMEOUT_MS }, async (t) => {
  const { client, received } = await startFakeSidecar(t, { release: () => [] }, { closeTimeout: "0s" });
  const rounds = [
    client.withLock("a", { round: "1" }, () => {}),
    client.lock("b", { round: "1" }).then((lock) => lock.release({ exitCode: 0 })),
  ].map((round) => assert.rejects(round, { name: "OutcomeUnknownError" }));
  await eventually(() => received("release").length >= 2);
  await Promise.all([client.close(), ...rounds]);
});

test("the client keeps working after a test has replaced the timers", async () => {
  const output = await runProgram(`
    import { Client } from "sidelock";
    for (const name of ["setTimeout", "clearTimeout", "setImmediate"]) globalThis[name] = () => console.log(name);
    const client = new Client({ closeTimeout: "1ms", retryTimeout: "1m" });
    const lock = await client.lock("${uniqueName()}", { ttl: "1h" });
    await client.withLock("${uniqueName()}", (other) => other.save("a"));
    await client.lock(lock.name, { wait: "50ms" }).catch(({ name }) => console.log(name));
    await client.close();`);
  assert.equal(output, "LockHeldError\n");
});

test("a nested acquire is sent without a wait, unless the outer lock has been released", async (t) => {
  const { client, received } = await startFakeSidecar(t);
  await client.withLock("a", { shared: true }, async (outer) => {
    const nest = () => client.withLock("a", { shared: true, wait: "1h" }, () => {});
    await nest();
    await client.lead("b", nest);
    await outer.release();
    await nest();
  });
  const waits = received("hold").filter(({ name }) => name === "a").map(({ wait }) => wait);
  assert.deepEqual(waits.map((wait) => wait === "0s"), [false, true, true, false]);
});

test("a long wait for a lock of the same client is logged once", async (t) => {
  const advanceClock = stopClock(t);
  const { client, warnings } = newClient(t);
  const name = uniqueName();
  const lock = await client.lock(name, { ttl: "1h" });
  const waiters = [1, 2].map(() => client.withLock(name, { ttl: "1h" }, () => {}));
  advanceClock(11_000);
  await eventually(() => warnings.length > 0);
  await lock.release();
  await Promise.all(waiters);
  assert.deepEqual(warnings.map((warning) => /nested/.test(warning)), [true]);
});

test("confirm sends a keepalive after each step that blocks the event loop", async (t) => {
  const advanceClock = stopClock(t);
  const { client } = newClient(t);
  await client.lead(uniqueName(), { ttl: "15m" }, async (leadership) => {
    const { mock } = t.mock.method(http.ClientRequest.prototype, "write");
    for (let step = 0; step < 3; step++) {
      mock.resetCalls();
      advanceClock(100_000); // the deadline does not pass
      await leadership.confirm();
      assert.ok(mock.calls.some((call) => /keepalive/.test(call.arguments[0])), `step ${step}`);
    }
  });
});

test("a resume sends what remains of maxHold", async (t) => {
  const advanceClock = stopClock(t);
  const { client, pipelines, received } = await startFakeSidecar(t);
  await client.withLock("a", { maxHold: "10s" }, async () => {
    advanceClock(3000.5);
    pipelines[0].end();
    await eventually(() => received("resume").length > 0);
  });
  assert.deepEqual([received("hold")[0].max_hold, received("resume")[0].max_hold], ["10000ms", "7000ms"]);
});

test("a grant that arrives together with the end of maxHold is released, and not acquired again", async (t) => {
  const lost = { event: "lost", reason: "max_hold_exceeded" };
  const { client, received } = await startFakeSidecar(t, {
    hold: (request) => (received("hold").length === 1 ? [grantFor(request), lost] : undefined),
  });
  await assert.rejects(client.lock("a", { maxHold: "1h" }), { reason: "max_hold_exceeded" });
  await eventually(() => received("release").length > 0);
});

test("a queued waiter retries through an outage until its wait is over", async (t) => {
  const advanceClock = stopClock(t);
  const { client, warnings } = await startFakeSidecar(t, {
    hold: () => [{ event: "queued" }, { status: 503, code: "no_leader", detail: "no quorum" }],
  }, { retryTimeout: "0s" });
  let error;
  client.lock("a", { wait: "48h" }).catch((failure) => (error = failure));
  await eventually(() => advanceClock(0.05) && (error || warnings.length > 0));
  assert.equal(error, undefined);
  advanceClock(48 * 3_600_000);
  await eventually(() => error);
  assert.equal(error.name, "UnavailableError");
});

test("oversized input is rejected without being sent", async (t) => {
  const { client, pipelines, received } = await startFakeSidecar(t);
  const names = (length) => Array.from({ length }, (_, i) => `${i}`.padEnd(255, '"'));
  await client.lead("a", async (leadership) => {
    for (const [call, limit] of [
      [() => client.lock("a", { metadata: { query: "x".repeat(17_000) } }), 4096],
      [() => client.lock("a", { metadata: { ...Array(65).fill("") } }), 64],
      [() => client.lock("a", { owner: "é".repeat(129) }), 256],
      [() => client.lock("a", { round: "x".repeat(129) }), 128],
      [() => client.lock("a", { round: "x", job: "x".repeat(65) }), 64],
      [() => client.lockAll(names(17)), 16],
      [() => client.lockAll(names(16), { metadata: { a: '"'.repeat(4095) } }), 16_384],
      [() => client.campaign("b", "x".repeat(1025)), 1024],
      [() => leadership.setValue("x".repeat(1025)), 1024],
      [() => leadership.save(Buffer.alloc(8e6)), 32_768],
    ]) {
      await assert.rejects(call, { name: "InvalidRequestError", message: new RegExp(`\\b${limit}\\b`) });
    }
  });
  assert.deepEqual([pipelines.length, received("hold").length], [1, 1]);
});

test("calls that share a signal add one listener to it, and remove it", async (t) => {
  const { client } = newClient(t);
  const emitWarning = t.mock.method(process, "emitWarning");
  const stop = new AbortController();
  const options = { signal: stop.signal };
  const name = uniqueName();
  const work = ({ signal }) => sleep(3_600_000, null, { signal });
  const calls = Promise.allSettled(Array.from({ length: 11 }, () => [
    client.withLock(name, options, work),
    client.lead(uniqueName(), options, work),
    client.getLeader(uniqueName(), options),
  ]).flat());
  await nextTurn();
  const count = () => getEventListeners(stop.signal, "abort").length;
  const during = count();
  stop.abort();
  await calls;
  assert.deepEqual([during, count(), emitWarning.mock.callCount()], [1, 0, 0]);
});

test("observe yields each change, and ends when the client is closed", async (t) => {
  const { client } = newClient(t);
  const name = uniqueName();
  const leaders = client.observe(name);
  assert.equal((await leaders.next()).value, null);
  await client.lead(name, { value: "a" }, async (leadership) => {
    assert.equal((await leaders.next()).value.token, leadership.token);
    const next = leaders.next();
    await assert.rejects(newClient(t).client.campaign(name, "standby", { wait: "50ms" }));
    await leadership.setValue("b");
    assert.equal((await next).value.value, "b");
  });
  assert.equal((await leaders.next()).value, null);
  const [{ done }] = await Promise.all([leaders.next(), client.close()]);
  assert.equal(done, true);
});
