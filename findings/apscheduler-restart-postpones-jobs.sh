#!/usr/bin/env bash
# Topic: Scheduled jobs
# APScheduler 3.9.1 for Python: a daily job never runs if the service restarts twice a day.
#
# Expected by most people: a job store in a database keeps the time of the next run, so a restart
# changes nothing. The service adds its jobs at each start with an id and replace_existing=True, as
# the manual demands.
#
# Observed: each restart postpones the job by its full interval. Here a job is due every 3 s, and
# the service runs for 2 s at a time. In six such runs, the job is never started, and there is no
# warning. If the service adds the job only once, it runs in time.
#
# Source: _real_add_job in schedulers/base.py calculates the next run from the current time, and
# overwrites the stored one (issue 696). In the same way, a job with a fixed time loses the run that
# was due during the restart. Add a job only if get_job returns None, and call reschedule_job if its
# schedule has changed.
#
# The script needs Debian's packages python3-apscheduler and python3-sqlalchemy.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >jobs.py <<'PY'
def backup():
    print("run", flush=True)
PY
cat >service.py <<'PY'
import sys
import time

import jobs
from apscheduler.schedulers.background import BackgroundScheduler

mode = sys.argv[1]
# A job that is due during a restart runs after it, however late.
scheduler = BackgroundScheduler(job_defaults={"misfire_grace_time": None}, timezone="UTC")
scheduler.add_jobstore("sqlalchemy", url=f"sqlite:///{mode}")
scheduler.start()
if mode == "always" or not scheduler.get_job("backup"):
    scheduler.add_job(jobs.backup, "interval", seconds=3, id="backup", replace_existing=True)
time.sleep(2)
scheduler.shutdown()
PY

# runs starts the service six times, and prints how often the job has run.
runs() {
  for _ in {1..6}; do /usr/bin/python3 service.py "$1"; done | grep -c run || true
}

dpkg-query --show python3-apscheduler
always=$(runs always)
once=$(runs once)
echo "runs if the service adds the job at each start: $always"
echo "runs if the service adds the job once: $once"
if ((always > 0 || once < 3)); then
  echo "this has changed" >&2
  exit 1
fi
