package io.github.sidelock;

import java.io.IOException;
import java.io.RandomAccessFile;
import java.nio.charset.StandardCharsets;
import java.time.Duration;

/**
 * A monotonic clock that keeps running while the machine is suspended, unlike {@link System#nanoTime} on Linux. All
 * times and durations in this package are nanoseconds on this clock.
 *
 * <p>A suspension makes the wall clock jump ahead of {@code nanoTime}. Only then does the clock read /proc/uptime,
 * to distinguish a suspension from an adjustment of the wall clock. Without that file, it assumes a suspension.
 */
final class BootClock {
    static final long MILLISECOND = 1_000_000;
    static final long SECOND = 1000 * MILLISECOND;
    /** A time that is never reached, but to which durations can be added without an overflow. */
    static final long FOREVER = Long.MAX_VALUE / 4;

    private static final long JUMP_THRESHOLD = 20 * MILLISECOND;
    private static final long ORIGIN = System.nanoTime();
    /** The file stays open in case the process runs out of file descriptors. It is null if it does not exist. */
    private static final RandomAccessFile UPTIME = openUptime();
    private static final long INITIAL_UPTIME_OFFSET = uptimeOffset();

    private static volatile long wallOffset = wallOffset();
    private static volatile long suspendedTime;

    private BootClock() {}

    static long now() {
        long monotonic = System.nanoTime() - ORIGIN;
        if (Math.abs(System.currentTimeMillis() * MILLISECOND - monotonic - wallOffset) > JUMP_THRESHOLD) {
            measureSuspension();
            monotonic = System.nanoTime() - ORIGIN;
        }
        return monotonic + suspendedTime;
    }

    /** Converts a duration to nanoseconds, up to {@link #FOREVER}. */
    static long nanos(Duration duration) {
        return duration.getSeconds() >= FOREVER / SECOND ? FOREVER : duration.toNanos();
    }

    private static synchronized void measureSuspension() {
        long wall = wallOffset();
        long uptime = uptimeOffset();
        suspendedTime = uptime == FOREVER || INITIAL_UPTIME_OFFSET == FOREVER
            ? suspendedTime + Math.max(0, wall - wallOffset)
            : Math.max(suspendedTime, uptime - INITIAL_UPTIME_OFFSET);
        wallOffset = wall;
    }

    private static long wallOffset() {
        return System.currentTimeMillis() * MILLISECOND - (System.nanoTime() - ORIGIN);
    }

    /** Returns how far the uptime is ahead of {@code nanoTime}, or {@link #FOREVER} if it is unknown. */
    private static long uptimeOffset() {
        if (UPTIME == null) {
            return FOREVER;
        }
        try {
            var data = new byte[64];
            while (true) {
                long before = System.nanoTime();
                UPTIME.seek(0);
                int length = UPTIME.read(data);
                if (System.nanoTime() - before < JUMP_THRESHOLD) { // otherwise the thread was descheduled
                    var text = new String(data, 0, length, StandardCharsets.US_ASCII);
                    return (long) (Double.parseDouble(text.split(" ")[0]) * SECOND) - (before - ORIGIN);
                }
            }
        } catch (IOException | RuntimeException e) {
            return FOREVER;
        }
    }

    private static RandomAccessFile openUptime() {
        try {
            return new RandomAccessFile("/proc/uptime", "r");
        } catch (IOException e) {
            return null;
        }
    }
}
