"""Checks keyword arguments that a TypedDict describes."""

from collections.abc import Mapping


def check_options(given: Mapping[str, object], known: type) -> None:
    """Raises TypeError for a misspelt argument, which would otherwise be ignored."""
    if unknown := given.keys() - known.__annotations__.keys():
        names = ", ".join(known.__annotations__)
        raise TypeError(f"unknown argument {min(unknown)!r}; the options are {names}")
