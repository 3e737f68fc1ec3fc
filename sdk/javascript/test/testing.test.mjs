import assert from "node:assert/strict";
import fs from "node:fs";
import os from "node:os";
import test from "node:test";
import { startSidecar } from "sidelock/testing";
import { eventually, runProgram } from "./support.mjs";

// Neither the sidecar nor its clients may use these.
Object.assign(process.env, { SIDELOCK_CONFIG: "/nonexistent", SIDELOCK_API_CA: "/nonexistent" });

const START = 'import { startSidecar } from "sidelock/testing"; console.log((await startSidecar()).server);';

test("lose revokes only the given grant, and close stops the sidecar", async (t) => {
  const sidecar = await startSidecar(t);
  const client = sidecar.client({ logger: { warn() {} } });
  const reader = () => client.lock("a/b", { shared: true });
  const kept = await reader();
  for (const grant of [await reader(), await client.lockAll(["c", "d"]), await client.campaign("e", "")]) {
    await sidecar.lose(grant);
    assert.throws(() => grant.check(), { reason: "force_released" });
    await assert.rejects(grant.release());
  }
  await kept.release();
  await assert.rejects(sidecar.lose(kept), { reason: "released" });
  await sidecar.close();
  await assert.rejects(fetch(sidecar.server));
});

test("a missing binary is reported", async () => {
  await assert.rejects(runProgram(START, { SIDELOCK_BINARY: "/nonexistent" }), /nonexistent.*set SIDELOCK_BINARY/);
});

test("a killed test process leaves neither the sidecar nor its data behind", async (t) => {
  const TMPDIR = fs.mkdtempSync(`${os.tmpdir()}/sidelock-`);
  t.after(() => fs.rmSync(TMPDIR, { recursive: true }));
  const { stdout } = await runProgram(`${START} process.kill(process.pid, "SIGKILL");`, { TMPDIR }).catch((error) => error);
  await eventually(() => fs.readdirSync(TMPDIR).length === 0);
  await assert.rejects(fetch(new URL(stdout)));
});
