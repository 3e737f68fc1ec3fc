package io.github.sidelock;

import java.lang.System.Logger.Level;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;

/**
 * Runs a task whenever this process leads an election; see {@link SidelockClient#lead}. The loop has a thread of its
 * own, which keeps the JVM running. That thread is interrupted when the leadership is lost or the loop is closed.
 *
 * <p>The loop campaigns again after a loss or a transfer, and during an outage. It exits when it is closed, when the
 * task returns or throws while it still leads, or when the cluster rejects the candidacy.
 */
public final class LeaderLoop implements AutoCloseable {
    /** The work of a leader. */
    @FunctionalInterface
    public interface Task {
        /** Does the work until it is complete or the thread is interrupted. */
        void run(Grant leadership) throws Exception;
    }

    /** Blocks until this process is the leader. */
    interface Campaign {
        Grant run() throws InterruptedException;
    }

    private static final long RETRY_BACKOFF_MILLIS = 500;

    final CompletableFuture<Void> finished = new CompletableFuture<>();
    private final String election;
    private final Thread thread;
    private volatile Grant current; // the latest leadership
    private volatile boolean closed;

    LeaderLoop(String election, Campaign campaign, Task task) {
        this.election = election;
        thread = new Thread(() -> run(campaign, task), "leader-" + election);
        thread.setDaemon(false);
    }

    void start() {
        thread.start();
    }

    private void run(Campaign campaign, Task task) {
        try {
            while (!closed && runTerm(campaign, task)) {
                TimeUnit.MILLISECONDS.sleep(RETRY_BACKOFF_MILLIS);
            }
        } catch (Throwable e) {
            if (!closed || !(e instanceof InterruptedException)) {
                Notifier.logger().log(Level.ERROR, "election " + election + ": the leader loop failed", e);
                finished.completeExceptionally(e);
            }
        } finally {
            finished.complete(null);
        }
    }

    /** Campaigns and runs the task once, and reports whether to campaign again. */
    private boolean runTerm(Campaign campaign, Task task) throws Exception {
        Grant leadership;
        try {
            leadership = campaign.run();
        } catch (UnavailableException | LockHeldException e) {
            Notifier.warn(e.getMessage() + "; campaigning again");
            return true;
        }
        current = leadership;
        try (leadership) {
            if (!closed) {
                leadership.runInterruptibly(() -> task.run(leadership));
            }
            return false;
        } catch (Exception e) {
            if (!leadership.wasLost()) {
                throw e;
            }
            Thread.interrupted(); // the task may have restored the interrupt that the loss caused
            return !closed;
        }
    }

    /**
     * Blocks until the loop has exited.
     *
     * @throws ExecutionException if the task failed or the cluster rejected the candidacy
     */
    public void await() throws InterruptedException, ExecutionException {
        finished.get();
    }

    /**
     * Stops the loop. The task is notified as if the leadership were lost, and the loop resigns once the task has
     * returned. The method waits for that, unless the task itself calls it.
     */
    @Override
    public void close() {
        closed = true;
        if (current != null) {
            current.revoke("loop_closed", "the leader loop was closed");
        }
        if (Thread.currentThread() != thread) {
            thread.interrupt();
            finished.exceptionally(logged -> null).join();
        }
    }
}
