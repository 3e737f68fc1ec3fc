// Pays orders, writes a report on one of several machines, and sends mail from one of them.
// Run: cp ../sdk/javascript/sidelock.cjs . && node shop.mjs pay|report|mail
import { setTimeout as sleep } from "node:timers/promises";
import { Held, onLeading, withLock } from "./sidelock.cjs";

// pay rejects with Held if another process is paying the order. It stops when signal is aborted.
const pay = (order) => withLock(`order-${order}`, async (signal, token) => {
  // If the order is still unpaid:
  console.log("paying order", order, "token", token);
  await sleep(100, null, { signal });
}, { wait: 0 });

// report rejects with Held if today's round is done or has failed.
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
  const what = process.argv[2];
  if (what === "pay") await pay(17);
  else if (what === "mail") await onLeading("mailer", sendMail); // campaigns again after a loss
  else await report();
} catch (error) {
  if (!(error instanceof Held)) throw error;
  console.log("not started:", error.message);
  process.exitCode = error.code === "round_done" ? 0 : 75;
}
