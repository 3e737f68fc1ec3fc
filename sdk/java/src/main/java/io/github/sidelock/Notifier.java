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
        logger().log(Level.WARNING, message);
    }

    static System.Logger logger() {
        return System.getLogger("io.github.sidelock");
    }
}
