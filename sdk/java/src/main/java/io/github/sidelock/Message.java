package io.github.sidelock;

import java.net.ProtocolException;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/**
 * A JSON object from a sidecar. Missing fields read as zero or empty.
 *
 * @param status the HTTP status, or 0 for an event
 */
record Message(int status, Map<?, ?> fields) {
    /** Parses one line of a pipeline. */
    static Message parseLine(String line) throws ProtocolException {
        var fields = parseObject(line);
        return new Message(fields.get("status") instanceof Long status ? status.intValue() : 0, fields);
    }

    /** Parses a response body. An error without a code, such as a load balancer's, is a ProtocolException. */
    static Message parseBody(int status, String body) throws ProtocolException {
        if (status == 200) {
            return new Message(status, parseObject(body));
        }
        if (status >= 400 && body.startsWith("{")) {
            var problem = new Message(status, parseObject(body));
            if (!problem.code().isEmpty()) {
                return problem;
            }
        }
        throw new ProtocolException("unexpected response with status " + status);
    }

    private static Map<?, ?> parseObject(String text) throws ProtocolException {
        if (Json.decode(text) instanceof Map<?, ?> object) {
            return object;
        }
        throw new ProtocolException("response is not a JSON object");
    }

    String string(String name) {
        return fields.get(name) instanceof String value ? value : "";
    }

    long number(String name) {
        return fields.get(name) instanceof Long value ? value : 0;
    }

    /** Returns a field that is in milliseconds as nanoseconds. */
    long duration(String name) {
        return number(name) * BootClock.MILLISECOND;
    }

    boolean flag(String name) {
        return Boolean.TRUE.equals(fields.get(name));
    }

    List<?> list(String name) {
        return fields.get(name) instanceof List<?> value ? value : List.of();
    }

    Message object(String name) {
        return nested(fields.get(name));
    }

    static Message nested(Object value) {
        return new Message(0, value instanceof Map<?, ?> object ? object : Map.of());
    }

    Map<String, String> metadata() {
        var metadata = new HashMap<String, String>();
        object("metadata").fields().forEach((key, value) -> metadata.put((String) key, String.valueOf(value)));
        return Map.copyOf(metadata);
    }

    String code() {
        return string("code");
    }

    String detail() {
        return string("detail").isEmpty() ? string("title") : string("detail");
    }

    /** Reports whether the request failed because of the state of the sidecar or the cluster. */
    boolean isTransient() {
        return status >= 500 || status != 423 && flag("retryable");
    }

    /** Reports whether a request for a granted lease failed because the lease no longer holds the resource. */
    boolean isLoss() {
        return status == 409 || status == 410 || status == 423;
    }

    /** Converts an error response to an exception. {@code subject} is the resource, such as "lock payments". */
    SidelockException toException(String subject) {
        var text = subject + ": " + detail();
        if (code().equals("round_done")) {
            return new RoundDoneException(code(), text);
        } else if (code().equals("round_failed")) {
            return new RoundFailedException(code(), text);
        } else if (status == 423) {
            var owner = list("holders").isEmpty() ? "" : nested(list("holders").get(0)).string("owner");
            return new LockHeldException(code(), owner.isEmpty() ? text : subject + " is held by " + owner);
        } else if (status == 401 || status == 403) {
            return new ForbiddenException(code(), text);
        } else if (isTransient()) {
            return new UnavailableException(code(), text, null);
        }
        return new InvalidRequestException(code(), string("param"), text, null);
    }
}
