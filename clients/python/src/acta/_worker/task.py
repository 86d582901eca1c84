"""One function as both a handler and a typed way to enqueue its jobs."""

from __future__ import annotations

import copy
import inspect
import pickle
import pkgutil
from collections.abc import Awaitable, Callable, Coroutine
from functools import update_wrapper
from typing import Any, Generic, ParamSpec, TypeVar, cast, overload

from typing_extensions import Self, Unpack

from .._attachments.source import list_files
from .._encryption.cipher import Cipher
from .._items.new_items import TASK_QUEUE, accepted, encode_items
from .._items.options import ItemOptions, NewItem
from .._model.job import Added, Staged
from .._model.request import Operation
from .._model.wire import FOREVER, NAME_RULE, Duration, is_name
from .._producing import keys
from .._producing.producer import BaseQueue
from .._runtime.stages import complete
from .handlers import Handler
from .item import Item
from .signature import Signature

P = ParamSpec("P")
R = TypeVar("R", covariant=True)
T = TypeVar("T")


class Task(Generic[P, R]):
    """A function under `@worker.task`. Calling it runs the function here, without a job.

    Pydantic checks the arguments against their annotations when they are enqueued, and again before the function runs.
    A stored payload that does not fit is a business failure with the code `invalid-payload`. If a task has enqueued
    it, it first waits an hour for a newer worker. Give a new argument a default, so that older jobs still fit.

    An argument that would not arrive equal raises `ValueError` at the enqueue. Where the type is left open, as without
    an annotation or by `Any` or a bare `dict`, only JSON's own values do: no tuple, `Decimal` or integer key. A
    pydantic model keeps the same fields as in `Item.step`. To pass an instance of a subclass, the argument must declare
    that class. `bytes` are stored as base64.

    The result is stored through the return type. One that does not fit, or that needs a type and has none, is stored as
    a handler's would be, with a warning. A failure would invite a repeat of work that is done.
    """

    def __init__(self, queue: BaseQueue, function: Callable[P, R], options: ItemOptions) -> None:
        update_wrapper(self, function, updated=())
        options = _reusable(options)
        encode_items([{"payload": None, **options, "while_live": False}])  # Its key may come from `using`.
        self.name: str = options.get("name") or function.__name__
        self._queue = queue
        self._function = function
        self._options: ItemOptions = {**options, "name": self.name}
        self._signature = Signature(function, self.name, queue._cipher)
        if not is_name(self.name):
            raise ValueError(f"invalid job name {self.name!r}: use {NAME_RULE}, as in @worker.task(name=...)")

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        return self._function(*args, **kwargs)

    def __repr__(self) -> str:
        return f"<Task {self.name} of {self._queue.name}>"

    def using(self, **options: Unpack[ItemOptions]) -> Self:
        """A copy whose jobs have these options too, as in `task.using(lane="a").enqueue(1)`."""
        task = copy.copy(self)
        task._options = {**self._options, **_reusable(options)}
        if self._options.get("metadata") and options.get("metadata"):
            task._options["metadata"] = {**self._options["metadata"], **options["metadata"]}
        return task

    def item(self, /, *args: P.args, **kwargs: P.kwargs) -> NewItem:
        """The job for these arguments, for `enqueue_many`, `spawn` or `schedule`. A spawn uses the task's queue."""
        payload = accepted(self.name, self._signature.to_payload(args, kwargs))
        return cast(NewItem, {**self._options, "payload": payload, TASK_QUEUE: self._queue._given_name})

    def enqueue(self, /, *args: P.args, **kwargs: P.kwargs) -> Added:
        """Add a job. Raises TypeError or ValueError if the arguments do not fit the function."""
        return complete(self._queue._add([self.item(*args, **kwargs)], is_async=False))[0]

    async def enqueue_async(self, /, *args: P.args, **kwargs: P.kwargs) -> Added:
        """Like `enqueue`, as a coroutine."""
        return (await self._queue._add([self.item(*args, **kwargs)], is_async=True))[0]

    def enqueue_in(self, connection: Any, /, *args: P.args, **kwargs: P.kwargs) -> Staged:
        """Add a job in a connection's transaction, as `Queue.enqueue_in` does."""
        return complete(self._queue._stage(connection, [self.item(*args, **kwargs)], is_async=False))[0]

    async def enqueue_in_async(self, connection: Any, /, *args: P.args, **kwargs: P.kwargs) -> Staged:
        """Like `enqueue_in`, for an async connection or session."""
        return (await self._queue._stage(connection, [self.item(*args, **kwargs)], is_async=True))[0]

    @overload
    def result(self: Task[P, Coroutine[Any, Any, T]], job_id: str, timeout: Duration = FOREVER) -> T: ...
    @overload
    def result(self, job_id: str, timeout: Duration = FOREVER) -> R: ...
    def result(self, job_id: str, timeout: Duration = FOREVER) -> Any:
        """Like `Client.result`, with the output converted to the function's return type.

        A key is looked up among this task's jobs only.
        """
        return self._signature.to_result(self._queue._http.run(self._output_of(job_id, timeout)))

    @overload
    async def result_async(self: Task[P, Coroutine[Any, Any, T]], job_id: str, timeout: Duration = FOREVER) -> T: ...
    @overload
    async def result_async(self, job_id: str, timeout: Duration = FOREVER) -> R: ...
    async def result_async(self, job_id: str, timeout: Duration = FOREVER) -> Any:
        """Like `result`, as a coroutine. Use this one in an async handler."""
        return self._signature.to_result(await self._queue._http.run_async(self._output_of(job_id, timeout)))

    def _output_of(self, job_id: str, timeout: Duration) -> Operation[Any]:
        # The task's item may have been added to another queue.
        target = keys.Target(job_id, self._queue, self._options.get("name"), any_id=True)
        return keys.result(self._queue._cipher, target, timeout, self._queue._http.timeout)

    def _handler(self) -> Handler:
        caller = _Caller(self._function, self._signature, self.name)
        return caller.call_async if inspect.iscoroutinefunction(self._function) else caller.call


class _Caller:
    """Calls a task's function with the arguments in a payload."""

    def __init__(self, function: Callable[..., Any], signature: Signature, name: str) -> None:
        self.task_function = function
        self._signature = signature
        self._name = name

    def __reduce__(self) -> tuple[Any, ...]:
        """Pickle would not find the function, whose name the decorator has given to the task."""
        path = f"{self.task_function.__module__}:{self.task_function.__qualname__}"
        if _import_function(path) != self.task_function:
            raise pickle.PicklingError(f"{path} is not the task's function")
        return _import_caller, (path, self._name, self._signature.cipher)

    def call(self, item: Item) -> Any:
        result = self.task_function(**self._signature.to_arguments(item.payload))
        return self._finish(result) if inspect.iscoroutine(result) else self._signature.to_output(result)

    async def call_async(self, item: Item) -> Any:
        return await self.call(item)

    async def _finish(self, work: Awaitable[Any]) -> Any:
        return self._signature.to_output(await work)


def _import_function(path: str) -> Any:
    found = pkgutil.resolve_name(path)
    return found._function if isinstance(found, Task) else found


def _import_caller(path: str, name: str, cipher: Cipher) -> _Caller:
    function = _import_function(path)
    return _Caller(function, Signature(function, name, cipher), name)


def _reusable(options: ItemOptions) -> ItemOptions:
    """Turn `attachments` into a list, because an iterator would serve only the first job."""
    return {**options, "attachments": list_files(options["attachments"])} if options.get("attachments") else options
