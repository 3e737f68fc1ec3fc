// Tests of the asynchronous context in which the client runs application code.
import assert from "node:assert/strict";
import { AsyncLocalStorage, createHook } from "node:async_hooks";
import test from "node:test";
import { startSidecar } from "sidelock/testing";
import { eventually, newClient, uniqueName } from "./support.mjs";

const tenant = new AsyncLocalStorage();

/** Resolves with the tenant as which register's listener is called. */
const tenantOf = (register) => new Promise((resolve) => register(() => resolve(tenant.getStore())));
const tenantOfAbort = ({ signal }) => tenantOf((listener) => signal.addEventListener("abort", listener));

test("the listeners of a loss run in the context of the acquire, and the logger in none", async (t) => {
  const sidecar = await startSidecar(t);
  const logged = [];
  const client = sidecar.client({ logger: { warn: () => logged.push(tenant.getStore()) } });
  await tenant.run("first", () => client.withLock("order-1", () => {}));
  const lock = await tenant.run("acquirer", () => client.lock("order-2"));
  const onLost = () => tenantOf((listener) => lock.onLost(listener));
  const seen = tenant.run("other", () => [onLost(), tenantOfAbort(lock)]);
  await sidecar.lose(lock);
  seen.push(tenant.run("late", onLost));
  assert.deepEqual(await Promise.all(seen), ["acquirer", "acquirer", "acquirer"]);
  await eventually(() => logged.length > 0);
  assert.deepEqual(logged, [undefined]);
  await assert.rejects(lock.release(), { reason: "force_released" });
});

test("a release, a stop and a close abort the signal in the context of the acquire", async (t) => {
  const { client } = newClient(t, { closeTimeout: "10s" });
  const lock = await tenant.run("acquirer", () => client.lock(uniqueName()));
  const released = tenantOfAbort(lock);
  await tenant.run("other", () => lock.release());
  assert.equal(await released, "acquirer");

  const stop = new AbortController();
  const endWith = (end) => (grant) => {
    const seen = tenantOfAbort(grant);
    tenant.run("other", end);
    return seen;
  };
  const lead = (options, end) => tenant.run("acquirer", () => client.lead(uniqueName(), options, endWith(end)));
  assert.equal(await lead({ signal: stop.signal }, () => stop.abort()), "acquirer");
  assert.equal(await lead({}, () => client.close()), "acquirer");
});

test("the shared timer and connection are created in no caller's context", async (t) => {
  const { client } = newClient(t);
  const created = new Set();
  const hook = createHook({
    init(id, type) {
      if (type === "Timeout" || type === "TCPWRAP") created.add(`${type} ${tenant.getStore()}`);
    },
  }).enable();
  t.after(() => hook.disable());
  await tenant.run("first", () => client.withLock(uniqueName(), () => {}));
  assert.deepEqual([...created].sort(), ["TCPWRAP undefined", "Timeout undefined"]);
});
