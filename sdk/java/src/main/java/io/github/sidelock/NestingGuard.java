package io.github.sidelock;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** Detects a thread that is about to wait for a resource that it holds itself. The manager's lock guards it. */
final class NestingGuard {
    private record Key(Thread thread, String kind, String name) {}

    private final Map<Key, List<Hold>> holds = new HashMap<>();

    /** Reports whether the thread holds any of the resource's names. */
    boolean holdsAny(Thread thread, Resource resource) {
        for (var name : resource.names()) {
            if (holds.containsKey(new Key(thread, resource.kind(), name))) {
                return true;
            }
        }
        return false;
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
