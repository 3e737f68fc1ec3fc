// Polling. Each kind of data has its own poller, so that a large list does not delay the cluster status.

export const pollInterval = 2000; // ms; renewals produce no events, so remaining TTLs must be polled
const minPause = 250; // minimum ms between two polls, regardless of the event rate

const pollers = [];
let hooks = { isSuspended: () => true, onSettled: () => {} };

/**
 * Creates a poller, which runs `task` periodically and on request, but never concurrently with itself. Its `problem`
 * is the error of the last run, or null.
 * @param {() => Promise<void>} task
 * @param {() => number} pause returns the ms that must pass between two runs
 */
export function createPoller(task, pause = () => 0) {
  let [running, requested, timer, finishedAt] = [false, false, 0, -Infinity];
  const schedule = (delay) => {
    clearTimeout(timer);
    timer = setTimeout(run, Math.max(0, finishedAt + Math.max(delay, pause()) - performance.now()));
  };
  async function run() {
    if (hooks.isSuspended()) return;
    [running, requested] = [true, false];
    poller.problem = await task().then(() => null, (problem) => problem);
    [running, finishedAt] = [false, performance.now()];
    schedule(requested ? minPause : pollInterval);
    hooks.onSettled(poller);
  }
  const poller = {
    problem: null,
    /** Runs the task as soon as the pause allows. A request during a run causes another run. */
    request() {
      requested = true;
      if (!running) schedule(minPause);
    },
  };
  pollers.push(poller);
  return poller;
}

/**
 * Configures all pollers. Once `isSuspended` has returned true, they stay idle until the next request.
 * @param {{isSuspended: () => boolean, onSettled: (poller: object) => void}} pollerHooks
 */
export function configurePolling(pollerHooks) {
  hooks = pollerHooks;
}

export const pollAll = () => pollers.forEach((poller) => poller.request());

/** Returns the error of a poller whose last run failed, if any. */
export const firstPollingProblem = () => pollers.find((poller) => poller.problem)?.problem;
