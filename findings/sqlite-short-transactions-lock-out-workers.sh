#!/usr/bin/env bash
# Topic: SQL databases
# SQLite 3.40: one worker gets almost all jobs, and the others the error "database is locked".
#
# Expected by most people: workers with short transactions wait for each other, and get about the
# same number of jobs. Each of four workers takes jobs from a table, with a transaction of 3 ms for
# each job. The timeout for the lock is five seconds, and a worker waits for about 10 ms.
#
# Observed: one worker gets thousands of jobs. Others get one job, and then errors after five
# seconds each, although no transaction takes longer than some milliseconds.
#
# Source: SQLite has no queue for its lock. sqliteDefaultBusyCallback in main.c sleeps between two
# attempts, soon for 100 ms, and a worker that has just committed begins its next transaction at
# once. So the others nearly always come too late. Let the workers take a lock before each
# transaction that wakes those who wait for it: flock, or a mutex in one process.
#
# The script needs Debian's package python3.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >workers.py <<'PY'
import contextlib
import fcntl
import multiprocessing
import sqlite3
import time


@contextlib.contextmanager
def flock():
    """Hold the lock of a file."""
    with open("lock", "w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def work(lock, results):
    """Take jobs for twelve seconds."""
    db = sqlite3.connect("queue", timeout=5, isolation_level=None)
    jobs = errors = 0
    longest = 0.0
    end = time.monotonic() + 12
    while time.monotonic() < end:
        try:
            with lock():
                db.execute("begin immediate")
                start = time.monotonic()
                db.execute("delete from jobs where id = (select min(id) from jobs)")
                time.sleep(0.003)
                db.execute("commit")
            longest = max(longest, time.monotonic() - start)
            jobs += 1
        except sqlite3.OperationalError as error:
            assert str(error) == "database is locked"
            errors += 1
    results.put((jobs, errors, longest))


def run(name, lock):
    """Run four workers, and return how many errors they get."""
    results = multiprocessing.Queue()
    workers = [multiprocessing.Process(target=work, args=(lock, results)) for _ in range(4)]
    for worker in workers:
        worker.start()
    jobs, errors, longest = zip(*sorted(results.get() for _ in workers))
    print(f"{name}: jobs {jobs}, errors {errors}, longest transaction {max(longest):.3f} s")
    return sum(errors)


print("SQLite", sqlite3.sqlite_version)
with sqlite3.connect("queue") as db:
    db.execute("pragma journal_mode = wal")
    db.execute("create table jobs (id integer primary key)")
    db.executemany("insert into jobs values (?)", ((i,) for i in range(100_000)))
if run("with the timeout of SQLite", contextlib.nullcontext) == 0 or run("with flock", flock) > 0:
    raise SystemExit("this has changed")
PY
/usr/bin/python3 workers.py
