// Tests of the entry points and the type declarations.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import test from "node:test";
import * as sidelock from "sidelock";
import { lowerSyntax, runProgram, uniqueName } from "./support.mjs";

const require = createRequire(import.meta.url);
const root = new URL("..", import.meta.url);

function run(command, args) {
  const { error, status, stdout, stderr } = spawnSync(command, args, { cwd: root, encoding: "utf8" });
  assert.ifError(error);
  assert.equal(status, 0, stdout + stderr);
}

test("import and require return the same classes", () => {
  assert.deepEqual({ ...sidelock }, require("sidelock"));
});

test("the declarations list exactly the exports, methods and options", () => {
  const source = readFileSync(new URL("index.d.ts", root), "utf8");
  const names = (text, pattern) => [...text.matchAll(pattern)].map((match) => match[1]);
  const members = (type) => {
    const declaration = new RegExp(`^export \\w+ ${type} (?:extends (.*) )?\\{(\\}|[^]*?^\\})`, "m");
    const [, bases = "", body] = declaration.exec(source);
    return [...names(body, /^ {2}(?:readonly )?(\w+)[?(<:]/gm), ...names(bases, /(\w+)/g).flatMap(members)];
  };
  const assertSame = (declared, actual) => assert.deepEqual(new Set(declared), new Set(actual));

  assertSame(names(source, /^export class (\w+)/gm), Object.keys(sidelock));
  assertSame(members("Client"), Object.getOwnPropertyNames(sidelock.Client.prototype));
  const { Grant } = require("../lib/grant.js");
  const grantMembers = [...Object.getOwnPropertyNames(Grant.prototype), "name", "names", "token"];
  assertSame([...members("Leadership"), "constructor"], grantMembers);
  const { schemas } = require("../lib/options.js");
  for (const [method, type] of Object.entries({
    client: "ClientOptions",
    lock: "LockOptions",
    tryLock: "TryLockOptions",
    lockAll: "WaitOptions",
    tryLockAll: "LeaseOptions",
    campaign: "CampaignOptions",
    lead: "LeadOptions",
    release: "ReleaseOptions",
  })) {
    assertSame(members(type), Object.keys(schemas[method]));
  }
});

test("the declarations accept correct programs and reject mistakes", () => {
  const flags = ["--noEmit", "--strict", "--skipDefaultLibCheck", "--module", "node16", "--target", "es2022"];
  run("tsc", [...flags, "test/fixtures/types.mts", "test/fixtures/types.cts"]);
});

test("await using releases the lock", async () => {
  const program = await lowerSyntax(readFileSync(new URL("test/fixtures/using.mjs", root)));
  assert.equal(await runProgram(program, { LOCK_NAME: uniqueName() }), "during: false\nafter: true\n");
});
