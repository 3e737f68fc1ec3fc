package io.github.sidelock;

import java.io.IOException;
import java.lang.System.Logger.Level;
import java.util.Optional;
import java.util.concurrent.ExecutionException;
import java.util.function.Consumer;

/**
 * Reports the leader of an election to a listener; see {@link SidelockClient#observe}. It has a daemon thread and a
 * connection of its own, and is safe for concurrent use.
 */
public class ElectionObserver implements AutoCloseable {
    private static final int POLL_TIMEOUT_MILLIS = 30_000;
    private static final int RESPONSE_TIMEOUT_MILLIS = 5000;
    private static final long RETRY_BACKOFF = 500 * BootClock.MILLISECOND;

    private final Endpoint endpoint;
    private final Resource election;
    private final Consumer<? super Optional<Leader>> listener;
    private final Promise<Throwable> finished = new Promise<>(); // yields the failure, or null
    private volatile HttpConnection connection;
    private boolean inOutage;

    ElectionObserver(Endpoint endpoint, Resource election, Consumer<? super Optional<Leader>> listener) {
        this.endpoint = endpoint;
        this.election = election;
        this.listener = listener;
    }

    void start(Runnable onExit) {
        Notifier.newDaemon("sidelock-observer", () -> {
            try {
                run();
            } catch (Throwable e) {
                finished.complete(e);
                Notifier.log(Level.ERROR, election + ": the observer failed", e);
            } finally {
                onExit.run();
            }
        }).start();
    }

    private void run() {
        Optional<Leader> reported = null;
        var query = "";
        while (!finished.isDone()) {
            long retryAt = BootClock.now() + RETRY_BACKOFF;
            var state = poll(query);
            if (state == null) {
                query = ""; // a blocking request would hide the end of the outage
                finished.awaitUninterruptibly(RETRY_BACKOFF);
                continue;
            }
            var leader = Leader.fromElection(election, state);
            if (!leader.equals(reported) && !finished.isDone()) {
                reported = leader;
                notifyListener(leader);
            }
            var next = "?index=" + state.number("index") + "&wait=" + POLL_TIMEOUT_MILLIS + "ms";
            if (next.equals(query)) { // a proxy may have responded without blocking
                finished.awaitUninterruptibly(retryAt - BootClock.now());
            }
            query = next;
        }
    }

    /** Returns the state of the election, or null during an outage and once the observer is closed. */
    private Message poll(String query) {
        try (var attempt = new HttpConnection(endpoint)) {
            connection = attempt;
            if (finished.isDone()) {
                return null;
            }
            attempt.connect(false, RESPONSE_TIMEOUT_MILLIS + (query.isEmpty() ? 0 : POLL_TIMEOUT_MILLIS));
            var response = attempt.exchange("GET", "/v1/elections/" + election.pathSegment() + query, "");
            if (response.status() != 200) {
                throw response.toException(election.toString());
            }
            inOutage = false;
            return response;
        } catch (IOException | UnavailableException e) {
            if (!finished.isDone()) {
                endpoint.avoid(connection.address());
                if (!inOutage) {
                    Notifier.warn(election + ": failed to read the leader; retrying: " + e);
                }
                inOutage = true;
            }
            return null;
        }
    }

    private void notifyListener(Optional<Leader> leader) {
        try {
            listener.accept(leader);
        } catch (RuntimeException e) {
            Notifier.log(Level.ERROR, election + ": the observer's listener failed", e);
        }
    }

    /**
     * Blocks until the observer or its client is closed.
     *
     * @throws ExecutionException if the server is not a sidecar, or rejected the request, as for a wrong API key
     */
    public void await() throws InterruptedException, ExecutionException {
        var failure = finished.get();
        if (failure != null) {
            throw new ExecutionException(failure);
        }
    }

    /** Stops the observer. It does not wait for a call of the listener that is under way. */
    @Override
    public void close() {
        finished.complete(null);
        if (connection != null) {
            connection.close();
        }
    }
}
