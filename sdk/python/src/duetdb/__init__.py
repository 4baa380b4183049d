"""SQL, live rows and workers for the database Duet.

`Client` blocks, and `AsyncClient` is the same for asyncio.
"""

from ._children import Child, ChildFailed, ChildOutcome, Parent
from ._client import AsyncClient
from ._errors import (
    AuthenticationError,
    Cancelled,
    ConstraintViolation,
    Error,
    LeaseLost,
    NotFound,
    PermissionDenied,
    Reject,
    RetryLater,
    Unavailable,
    UniqueViolation,
    WaitTimeout,
    WriteConflict,
)
from ._job import AsyncJob
from ._json import Json
from ._live import Change
from ._notify import JobStatus
from ._parts import ChatMessage, text_of
from ._race import RaceMember, Winner
from ._sql import Result
from ._steps import Signal
from ._sync import Client, Job, Transaction, WakeHandler, Worker
from ._transaction import AsyncTransaction
from ._values import File, Row, Upload
from ._wake import AsyncWakeHandler
from ._worker import AsyncWorker

__all__ = [
    "AsyncClient",
    "AsyncJob",
    "AsyncTransaction",
    "AsyncWakeHandler",
    "AsyncWorker",
    "AuthenticationError",
    "Cancelled",
    "Change",
    "ChatMessage",
    "Child",
    "ChildFailed",
    "ChildOutcome",
    "Client",
    "ConstraintViolation",
    "Error",
    "File",
    "Job",
    "JobStatus",
    "Json",
    "LeaseLost",
    "NotFound",
    "Parent",
    "PermissionDenied",
    "RaceMember",
    "Reject",
    "Result",
    "RetryLater",
    "Row",
    "Signal",
    "Transaction",
    "Unavailable",
    "UniqueViolation",
    "Upload",
    "WaitTimeout",
    "WakeHandler",
    "Winner",
    "Worker",
    "WriteConflict",
    "text_of",
]
