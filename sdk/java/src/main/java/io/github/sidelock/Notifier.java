package io.github.sidelock;

import java.lang.System.Logger.Level;
import java.util.concurrent.Executor;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/**
 * Runs callbacks and log handlers on temporary threads. Both are application code that may block, which must delay
 * neither the client's own threads nor another callback.
 */
final class Notifier {
    static final Executor CALLBACKS = new ThreadPoolExecutor(0, Integer.MAX_VALUE, 1, TimeUnit.SECONDS,
        new SynchronousQueue<>(), task -> newDaemon("sidelock-callback", task));
    static final Executor LOGGING = new ThreadPoolExecutor(0, 1, 1, TimeUnit.SECONDS,
        new LinkedBlockingQueue<>(), task -> newDaemon("sidelock-logger", task));

    private Notifier() {}

    static Thread newDaemon(String name, Runnable task) {
        var thread = new Thread(null, task, name, 0, false);
        thread.setDaemon(true);
        return thread;
    }

    static void warn(String message) {
        log(Level.WARNING, message, null);
    }

    /**
     * Logs a message and its cause, which may be null. While the JVM shuts down, it also writes to standard error,
     * because logging frameworks remove their handlers in shutdown hooks of their own.
     */
    static void log(Level level, String message, Throwable cause) {
        System.getLogger("io.github.sidelock").log(level, message, cause);
        if (isShuttingDown()) {
            System.err.println("sidelock: " + message);
            if (cause != null) {
                cause.printStackTrace();
            }
        }
    }

    private static boolean isShuttingDown() {
        try {
            Runtime.getRuntime().removeShutdownHook(Thread.currentThread()); // a running thread is not a pending hook
            return false;
        } catch (IllegalStateException e) {
            return true;
        }
    }
}
