"""Stops all running workers of the process at SIGTERM and SIGINT."""

import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

_stops: list[Callable[[], None]] = []
_earlier_handlers: dict[signal.Signals, Any] = {}


def _stop_all(*_: object) -> None:
    for stop in list(_stops):
        stop()


@contextmanager
def stop_at_signals(stop: Callable[[], None], enabled: bool) -> Iterator[None]:
    """Calls `stop` at each signal. Only the main thread can handle signals."""
    if not isinstance(enabled, bool):
        raise TypeError(f"signals must be True or False, not {type(enabled).__name__}")
    if not enabled or threading.current_thread() is not threading.main_thread():
        yield
        return
    if not _stops:
        for number in (signal.SIGTERM, signal.SIGINT):
            _earlier_handlers[number] = signal.signal(number, _stop_all)
    _stops.append(stop)
    try:
        yield
    finally:
        _stops.remove(stop)
        if not _stops:
            for number, handler in _earlier_handlers.items():
                signal.signal(number, handler)
