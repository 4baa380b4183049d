"""The event loop in which blocking clients send their requests."""

import asyncio
import concurrent.futures
import os
import threading
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import TypeVar

T = TypeVar("T")

_SIGNAL_CHECK_SECONDS = 0.2


class _Background:
    """An event loop in a thread of its own, which starts when it is first needed."""

    def __init__(self) -> None:
        self.forget()

    def forget(self) -> None:
        """Starts afresh, because a forked process has none of its parent's threads."""
        self._lock = threading.Lock()
        self._loop: asyncio.AbstractEventLoop | None = None

    def loop(self) -> asyncio.AbstractEventLoop:
        with self._lock:
            if self._loop is None:
                self._loop = asyncio.new_event_loop()
                threading.Thread(target=self._loop.run_forever, name="duetdb", daemon=True).start()
            return self._loop


background = _Background()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=background.forget)


def wait(work: Awaitable[T], *, for_signals: bool = False) -> T:
    """Blocks until the work has ended. KeyboardInterrupt cancels it."""
    # Each step and each change passes here. A lock costs much less than two chained futures.
    loop, running = background.loop(), threading.Lock()
    running.acquire()
    tasks: list[asyncio.Task[T]] = []

    async def run() -> T:
        return await work

    def start() -> None:
        tasks.append(loop.create_task(run()))
        tasks[0].add_done_callback(lambda _: running.release())

    try:
        loop.call_soon_threadsafe(start)
        # A signal that another thread receives does not wake this one, which has to handle it.
        while not running.acquire(timeout=_SIGNAL_CHECK_SECONDS if for_signals else -1):
            pass
    except BaseException:
        loop.call_soon_threadsafe(lambda: tasks and tasks[0].cancel())
        raise
    if tasks[0].cancelled():
        raise concurrent.futures.CancelledError
    return tasks[0].result()


async def in_thread(function: Callable[[], T], name: str, *, outlasts_cancel: bool = False) -> T:
    """Runs a function in a thread that does not keep the process alive.

    A thread cannot be interrupted. With `outlasts_cancel`, a cancelled task still waits for it.
    """
    loop = asyncio.get_running_loop()
    ended = asyncio.Event()
    results: list[T] = []
    failures: list[BaseException] = []

    def run() -> None:
        try:
            results.append(function())
        except BaseException as failure:
            failures.append(failure)
        # The loop may have been closed meanwhile.
        with suppress(RuntimeError):
            loop.call_soon_threadsafe(ended.set)

    threading.Thread(target=run, name=name, daemon=True).start()
    if outlasts_cancel:
        with suppress(asyncio.CancelledError):
            await ended.wait()
    await ended.wait()
    if failures:
        raise failures[0]
    return results[0]
