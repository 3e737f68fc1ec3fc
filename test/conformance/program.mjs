// The JavaScript conformance test driver. sdk/README.md describes its input and output.
// Run: SIDELOCK_SERVER=URL node program.mjs
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { writeSync } from "node:fs";
import { Held, Lost, Unavailable, onLeading, withLock } from "../../sdk/javascript/sidelock.cjs";

const orders = new Map();
const say = (...words) => writeSync(1, `${words.join(" ")}\n`);

class Failure extends Error {}

const work = (name) => async (signal, token, saved) => {
  say(name, "in", token);
  try {
    await new Promise((done, fail) => {
      signal.addEventListener("abort", () => fail(signal.reason));
      orders.set(name, (order, data) => {
        if (order === "end") done();
        else if (order === "fail") fail(new Failure());
        else if (order === "save") {
          const bytes = data === "-" ? undefined : Buffer.from(data, "hex");
          saved.save(bytes).then(() => say(name, "saved"), (error) => {
            say(name, "save-failed", error.message);
            fail(error);
          });
        } else if (order === "load") {
          saved.load().then((it) => say(name, "loaded", it?.toString("hex") ?? "-"), fail);
        }
        else {
          const child = spawn("sleep", ["600"], { detached: true, stdio: "ignore" });
          say(name, "child", child.pid);
        }
      });
    });
  } finally {
    say(name, "out");
  }
};

const outcomes = [
  [Held, "held"], [Lost, "lost"], [Unavailable, "unavailable"], [Failure, "failed"], [Error, "refused"],
];

async function run(name, lock, wait, ttl, round) {
  try {
    const options = { ttl: Number(ttl), ...(wait !== "-" && { wait: Number(wait) }), ...(round && { round }) };
    await withLock(lock, work(name), options);
    say(name, "done");
  } catch (error) {
    say(name, outcomes.find(([kind]) => error instanceof kind)[1]);
  }
}

for await (const line of createInterface({ input: process.stdin })) {
  const [command, name, ...more] = line.split(" ");
  if (command === "lock") run(name, ...more);
  else if (command === "lead") onLeading(more[0], work(name), { ttl: Number(more[1]) });
  else orders.get(name)(command, ...more);
}
process.exit();
