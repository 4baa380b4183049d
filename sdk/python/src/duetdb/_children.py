"""The values that a job and its children exchange."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any, Literal


@dataclass(frozen=True)
class Child:
    """A job that `job.spawn` has appended. Only its parent can join it."""

    #: The name of the step that has spawned it, with its prefix and number.
    name: str


@dataclass(frozen=True)
class Parent:
    """The job that has spawned a child."""

    topic: str
    group: str
    partition: int
    offset: int
    #: The name of the child among the parent's steps.
    name: str


@dataclass(frozen=True)
class ChildOutcome:
    """The state that a child had when a join ended."""

    name: str
    #: A child is "failed" if its group has given it up, and "lost" if its message was removed.
    state: Literal["done", "failed", "cancelled", "lost", "running"]
    result: Any
    error: str | None


class ChildFailed(Exception):
    """A child has ended without a result. If this ends the handler, its message is given up."""

    def __init__(self, failed: ChildOutcome, outcomes: Sequence[ChildOutcome]) -> None:
        super().__init__(failed, outcomes)
        #: The name, state and error of the first such child in the join's list.
        self.child = failed.name
        self.state = failed.state
        self.error = failed.error
        #: The outcomes of all children of the join, in its order.
        self.outcomes = list(outcomes)

    def __str__(self) -> str:
        verb = "has" if self.state == "failed" else "was"
        reason = f": {self.error}" if self.error else ""
        return f"the child {self.child!r} {verb} {self.state}{reason}"


def parent_of(message: dict[str, Any]) -> Parent | None:
    """Returns the parent of a consumed message, if it is a child."""
    if it := message.get("parent"):
        return Parent(it["topic"], it["group"], it["partition_id"], it["offset"], it["name"])
    return None


def names_of(children: Iterable[Child]) -> list[str]:
    """Returns the names of the children. Raises TypeError for other values."""
    if not isinstance(children, Iterable):
        raise TypeError(f"children must be a list, not {type(children).__name__}")
    names = []
    for child in children:
        if not isinstance(child, Child):
            raise TypeError(f"children must be results of job.spawn, not {type(child).__name__}")
        names.append(child.name)
    return names


def results_of(names: list[str], join: dict[str, Any]) -> list[Any]:
    """Returns the results of these children in the record of a join, or raises ChildFailed."""
    stored = {
        each["name"]: ChildOutcome(each["name"], each["state"], each["result"], each["error"])
        for each in join["result"]
    }
    if differing := stored.keys() ^ set(names):
        raise RuntimeError(
            f"{join['name']!r} differs from that of an earlier run in the child "
            f"{min(differing)!r}; choose the children inside a step"
        )
    outcomes = [stored[name] for name in names]
    for outcome in outcomes:
        if outcome.state not in ("done", "running"):
            raise ChildFailed(outcome, outcomes)
    return [outcome.result for outcome in outcomes]
