package io.github.sidelock;

import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.TimeUnit;

/**
 * A result that application threads wait for. A {@code CompletableFuture} is unsuitable: on a thread of the common
 * pool, it runs other tasks while it waits, and those may queue behind the grant that it is waiting for.
 */
final class Promise<T> {
    private final CountDownLatch done = new CountDownLatch(1);
    private volatile T value;

    /** Sets the result, which may be null, unless there already is one. */
    synchronized void complete(T result) {
        if (!isDone()) {
            value = result;
            done.countDown();
        }
    }

    boolean isDone() {
        return done.getCount() == 0;
    }

    /** Returns the result, or null if there is none yet. */
    T peek() {
        return value;
    }

    T get() throws InterruptedException {
        await(BootClock.FOREVER);
        return value;
    }

    /** Waits for the result, and reports whether there is one. A ForkJoinPool may add a thread in the meantime. */
    boolean await(long timeout) throws InterruptedException {
        var blocker = new ForkJoinPool.ManagedBlocker() {
            @Override
            public boolean block() throws InterruptedException {
                done.await(timeout, TimeUnit.NANOSECONDS);
                return true;
            }

            @Override
            public boolean isReleasable() {
                return isDone();
            }
        };
        try {
            ForkJoinPool.managedBlock(blocker);
        } catch (RejectedExecutionException e) {
            blocker.block(); // the pool has reached its limit on threads
        }
        return isDone();
    }

    /** Like {@link #await}, but continues after an interrupt, and preserves the thread's interrupt status. */
    boolean awaitUninterruptibly(long timeout) {
        boolean interrupted = false;
        long deadline = BootClock.now() + timeout;
        try {
            while (true) {
                try {
                    return await(deadline - BootClock.now());
                } catch (InterruptedException e) {
                    interrupted = true;
                }
            }
        } finally {
            if (interrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }
}
