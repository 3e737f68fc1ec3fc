"""Keeps locks for the benchmark. See startHolder in ../keep.go for the protocol."""

import sys
from concurrent.futures import ThreadPoolExecutor

import sidelock

count, callers = int(sys.argv[1]), int(sys.argv[2])
clients = [sidelock.Client("http://" + address) for address in sys.argv[3:]]


def acquire(number):
    grant = clients[number % len(clients)].lock(f"held-{number}")
    grant.detach()
    return grant


with ThreadPoolExecutor(callers) as pool:
    grants = list(pool.map(acquire, range(count)))
while sys.stdin.readline():
    for grant in grants:
        grant.check()
    print(len(grants), flush=True)
