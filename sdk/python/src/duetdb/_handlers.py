"""Refuses handlers whose body does not run, because their messages must not be acknowledged."""

import inspect
from functools import partial

HANDLER_RETURNED = "the handler has already returned, so it is too late to use its job"


def check_handler(handler: object) -> None:
    """Raises TypeError if calling the handler cannot run it."""
    if not callable(handler):
        raise TypeError(f"the handler must be a function, not {type(handler).__name__}")
    if inspect.isgeneratorfunction(handler) or inspect.isasyncgenfunction(handler):
        raise TypeError("the handler is a generator; pass its tokens to job.stream")


def check_result(result: object, advice: str, *, has_written: bool) -> None:
    """Raises TypeError if a handler has returned work that has not run."""
    if inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise TypeError("the handler returned a generator; pass its tokens to job.stream")
    if not has_written and (inspect.isroutine(result) or isinstance(result, partial)):
        raise TypeError("the handler returned a function, which nothing runs; call it instead")
    if inspect.iscoroutine(result):
        result.close()
        raise TypeError(f"the handler returned a coroutine that has not run; {advice}")
