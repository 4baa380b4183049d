"""Defines the job of the part `steps`. steps_duet.js repeats this for TypeScript."""

import itertools
import os

STEPS = 10
BODY = "x" * 200
_begun = itertools.count(1)


def count_step() -> None:
    """Prints a byte for every ten steps of any jobs, so that unfinished jobs count in part."""
    if next(_begun) % STEPS == 0:
        os.write(1, b".")
