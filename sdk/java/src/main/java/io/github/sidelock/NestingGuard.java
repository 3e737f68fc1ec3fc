package io.github.sidelock;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** Detects a thread that is about to wait for a resource that it holds itself. The manager's lock guards it. */
final class NestingGuard {
    private record Key(Thread thread, String kind, String name) {}

    private final Map<Key, List<Hold>> holds = new HashMap<>();

    /** Throws if the thread's own grants keep the resource from being granted to it with the given limit. */
    void check(Thread thread, Resource resource, int limit) {
        for (var name : resource.names()) {
            var own = holds.getOrDefault(new Key(thread, resource.kind(), name), List.of());
            if (own.size() >= limit || own.stream().anyMatch(hold -> own.size() >= hold.options.holderLimit())) {
                throw new InvalidRequestException("nested_lock", resource.kind() + " " + name
                    + " is already held by this thread and is not reentrant; pass the grant to the nested code,"
                    + " or call Grant.detach() if another thread has taken it over", null);
            }
        }
    }

    void add(Thread thread, Hold hold) {
        for (var name : hold.resource.names()) {
            holds.computeIfAbsent(new Key(thread, hold.resource.kind(), name), key -> new ArrayList<>()).add(hold);
        }
    }

    void remove(Thread thread, Hold hold) {
        for (var name : hold.resource.names()) {
            holds.computeIfPresent(new Key(thread, hold.resource.kind(), name),
                (key, own) -> own.remove(hold) && own.isEmpty() ? null : own);
        }
    }
}
