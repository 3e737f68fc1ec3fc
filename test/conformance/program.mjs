// The JavaScript conformance test driver. sdk/README.md describes its input and output.
// Run: SIDELOCK_SERVER=URL node program.mjs
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { writeSync } from "node:fs";
import { Held, Lost, Unavailable, onLeading, withLock } from "../../sdk/javascript/sidelock.cjs";

const handlers = new Map(); // the command handler of each running task
const emit = (...words) => writeSync(1, `${words.join(" ")}\n`);

class TaskError extends Error {}

const work = (name) => async (signal, token, saved) => {
  emit(name, "in", token);
  try {
    await new Promise((resolve, reject) => {
      signal.addEventListener("abort", () => reject(signal.reason));
      handlers.set(name, (command, data) => {
        if (command === "end") resolve();
        else if (command === "fail") reject(new TaskError());
        else if (command === "save") {
          const bytes = data === "-" ? undefined : Buffer.from(data, "hex");
          saved.save(bytes).then(() => emit(name, "saved"), (error) => {
            emit(name, "save-failed", error.message);
            reject(error);
          });
        } else if (command === "load") {
          saved.load().then((value) => emit(name, "loaded", value?.toString("hex") ?? "-"), reject);
        } else {
          const child = spawn("sleep", ["600"], { detached: true, stdio: "ignore" });
          emit(name, "child", child.pid);
        }
      });
    });
  } finally {
    emit(name, "out");
  }
};

const outcomes = [
  [Held, "held"], [Lost, "lost"], [Unavailable, "unavailable"], [TaskError, "failed"], [Error, "refused"],
];

async function run(name, lock, wait, ttl, round) {
  try {
    const options = { ttl: Number(ttl), ...(wait !== "-" && { wait: Number(wait) }), ...(round && { round }) };
    await withLock(lock, work(name), options);
    emit(name, "done");
  } catch (error) {
    emit(name, outcomes.find(([type]) => error instanceof type)[1]);
  }
}

for await (const line of createInterface({ input: process.stdin })) {
  const [command, name, ...args] = line.split(" ");
  if (command === "lock") run(name, ...args);
  else if (command === "lead") onLeading(args[0], work(name), { ttl: Number(args[1]) });
  else handlers.get(name)(command, ...args);
}
process.exit();
