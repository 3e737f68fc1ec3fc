package io.github.sidelock;

/** Thrown if a write may or may not have taken effect, because its response never arrived. */
public final class OutcomeUnknownException extends SidelockException {
    private static final long serialVersionUID = 1;

    OutcomeUnknownException(String code, String message, Throwable cause) {
        super(code, message, cause);
    }
}
