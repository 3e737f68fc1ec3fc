// Demonstrates a lock for each order, a job that runs once a day, and leader election.
// Run: cp ../sdk/javascript/sidelock.cjs . && node shop.mjs pay|report|mail
import { setTimeout as sleep } from "node:timers/promises";
import { Held, onLeading, withLock } from "./sidelock.cjs";

// Rejects with Held if another process is already paying the order. The signal is aborted if
// the lock is lost.
const pay = (order) => withLock(`order-${order}`, async (signal, token) => {
  // Check that the order is still unpaid, then pay it.
  console.log("paying order", order, "token", token);
  await sleep(100, null, { signal });
}, { wait: 0 });

// Rejects with Held if today's round has already completed or failed.
const report = () => withLock("report", () => console.log("reporting"), {
  round: new Date().toDateString(),
});

async function sendMail(signal, token) {
  for (;;) {
    console.log("sending mail, token", token);
    await sleep(1000, null, { signal });
  }
}

try {
  const command = process.argv[2];
  if (command === "pay") await pay(17);
  else if (command === "mail") await onLeading("mailer", sendMail); // campaigns again if leadership is lost
  else await report();
} catch (error) {
  if (!(error instanceof Held)) throw error;
  console.log("not started:", error.message);
  process.exitCode = error.code === "round_done" ? 0 : 75;
}
