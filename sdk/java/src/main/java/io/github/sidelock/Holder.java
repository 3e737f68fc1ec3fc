package io.github.sidelock;

import java.util.List;
import java.util.Map;

/**
 * A holder of a lock at the time it was read.
 *
 * @param owner the holder's name
 * @param token the fencing token of its grant
 * @param metadata the holder's metadata
 */
public record Holder(String owner, long token, Map<String, String> metadata) {
    /** Returns the holders in the state of a lock, except those whose grant was revoked. */
    static List<Holder> fromLock(Resource resource, Message lock) {
        if (!(lock.fields().get("holders") instanceof List<?> holders)) {
            throw new UnavailableException("unavailable",
                resource + ": response has no list of holders; is the server a sidelock node?");
        }
        long count = lock.number("holder_count");
        if (count > holders.size()) {
            throw new SidelockException("holders_truncated", resource + ": the sidecar lists only " + holders.size()
                + " of " + count + " holders; use fewer holders or less metadata");
        }
        return holders.stream()
            .map(Message::nested)
            .filter(holder -> holder.string("end_reason").isEmpty())
            .map(holder -> new Holder(holder.string("owner"), holder.number("token"), holder.metadata()))
            .toList();
    }
}
