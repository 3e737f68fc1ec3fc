// Keeps locks for the benchmark. See startHolder in ../keep.go for the protocol.
import { createInterface } from "node:readline";
import { Client } from "../../sdk/javascript/index.mjs";

const [count, callers] = process.argv.slice(2, 4).map(Number);
const clients = process.argv.slice(4).map((address) => new Client({ server: `http://${address}` }));
const grants = [];

async function acquireShare(caller) {
  for (let number = caller; number < count; number += callers) {
    const grant = await clients[number % clients.length].lock(`held-${number}`);
    grant.detach();
    grants.push(grant);
  }
}

await Promise.all(Array.from({ length: callers }, (_, caller) => acquireShare(caller)));
createInterface({ input: process.stdin }).on("line", () => {
  grants.forEach((grant) => grant.check());
  console.log(String(grants.length));
});
