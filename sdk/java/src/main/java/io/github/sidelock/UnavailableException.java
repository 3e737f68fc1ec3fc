package io.github.sidelock;

/**
 * Thrown if no sidecar responded in time, the cluster has no quorum, or the client was closed during the call. The
 * caller holds nothing. If a grant was in flight, the client releases it in the background.
 */
public final class UnavailableException extends SidelockException {
    private static final long serialVersionUID = 1;

    /** Creates an exception with the given {@link #code}. */
    public UnavailableException(String code, String message) {
        this(code, message, null);
    }

    /** Creates an exception with a cause, which may be null. */
    public UnavailableException(String code, String message, Throwable cause) {
        super(code, message, cause);
    }
}
