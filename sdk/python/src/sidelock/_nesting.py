"""Detection of an acquire that would wait for its own caller (issue 67)."""

from __future__ import annotations

import contextvars
import threading

from ._hold import Hold
from ._manager import Manager
from ._options import Spec
from ._sync import log

# The holds of the enclosing blocks, each with the ID of the thread and the task, if any, that entered it. Unlike a
# thread-local, a context variable does not leak between the requests that share a pool thread.
_enclosing: contextvars.ContextVar[tuple[tuple[Hold, int, object], ...]]
_enclosing = contextvars.ContextVar("sidelock", default=())


def enter_block(hold: Hold, task: object) -> None:
    hold.entered = True
    active = [entry for entry in _enclosing.get() if not entry[0].released.values]
    _enclosing.set((*active, (hold, threading.get_ident(), task)))


def is_nested(spec: Spec, manager: Manager, caller: object, blocking: bool) -> bool:
    """Reports whether the caller holds one of the names. It logs a warning if the caller's parent does."""
    for name in spec.names:
        for hold in manager.granted.get((spec.kind, name), ()):
            if hold.entered or hold.detached or hold.handed_over or hold.ended.values:
                continue
            if any(reference() is caller for reference in hold.callers):
                return True
    held_by_parent = False
    for hold, thread, task in _enclosing.get():
        if hold.released.values or hold.ended.values[:1] == [None] or hold.has_left_block():
            continue
        if hold.manager.pid != manager.pid or hold.manager.endpoint.url != manager.endpoint.url:
            continue
        if hold.spec.kind == spec.kind and not set(hold.spec.names).isdisjoint(spec.names):
            if task is caller or thread == threading.get_ident() and (blocking or task is None):
                return True
            held_by_parent = True
    if held_by_parent and spec.wait != 0:
        log.warning(
            "%s is held by the block that started this task, and can deadlock if that block waits for the task; "
            "pass the grant to the task instead", spec.label,
        )
    return False
