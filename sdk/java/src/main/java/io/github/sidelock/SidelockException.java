package io.github.sidelock;

/** The base class of all errors that the client reports. */
public class SidelockException extends RuntimeException {
    private static final long serialVersionUID = 1;

    private final String code;

    /** Creates an exception with the given {@link #code}. */
    public SidelockException(String code, String message) {
        this(code, message, null);
    }

    /** Creates an exception with a cause, which may be null. */
    public SidelockException(String code, String message, Throwable cause) {
        super(message, cause);
        this.code = code;
    }

    /**
     * Returns a machine-readable code, such as {@code wait_timeout}. If a sidecar rejected the request, this is the
     * error code of the HTTP API. For a lost lock, it is the reason, such as {@code force_released}.
     */
    public String code() {
        return code;
    }
}
