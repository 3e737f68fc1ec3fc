package io.github.sidelock;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.CountDownLatch;
import java.util.function.Consumer;

/** Tells the application that a grant is lost. Its methods require the manager's lock, but its fields do not. */
final class LossSignal {
    /** The reason for a loss. Each thread gets its own exception, with its own stack trace. */
    record Loss(String reason, String message, Throwable cause) {
        LockLostException toException() {
            return new LockLostException(reason, message, cause);
        }
    }

    /** Opens when the grant is lost or released. */
    final CountDownLatch ended = new CountDownLatch(1);
    volatile Loss loss;

    private final Queue<Consumer<? super LockLostException>> callbacks = new ArrayDeque<>(1);
    private final List<Thread> threadsToInterrupt = new ArrayList<>();
    private boolean logged;

    /** Records the first loss and notifies everyone. If it fails for lack of memory, it can be called again. */
    void raise(Loss newLoss) {
        if (loss == null) {
            loss = newLoss;
        }
        ended.countDown();
        while (!threadsToInterrupt.isEmpty()) {
            threadsToInterrupt.remove(threadsToInterrupt.size() - 1).interrupt();
        }
        for (; !callbacks.isEmpty(); callbacks.remove()) {
            var callback = callbacks.element();
            Notifier.runCallback(() -> callback.accept(loss.toException()));
        }
        if (!logged) {
            Notifier.warnAsync(() -> Notifier.warn(loss.message()));
            logged = true;
        }
    }

    /** Keeps a loss out of the log, because the application has asked for it. */
    void suppressLog() {
        logged = true;
    }

    void addCallback(Consumer<? super LockLostException> callback) {
        callbacks.add(callback);
        if (loss != null) {
            raise(loss);
        }
    }

    boolean hasCallbacks() {
        return !callbacks.isEmpty();
    }

    /** Interrupts the current thread at a loss, until it calls {@link #stopInterrupting}. */
    void startInterrupting() {
        if (loss != null) {
            throw loss.toException();
        }
        threadsToInterrupt.add(Thread.currentThread());
    }

    /** Also clears the interrupt that a loss has caused, so that it cannot reach the thread's next task. */
    void stopInterrupting() {
        if (!threadsToInterrupt.remove(Thread.currentThread())) {
            Thread.interrupted();
        }
    }
}
