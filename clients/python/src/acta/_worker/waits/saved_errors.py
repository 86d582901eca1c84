"""The saved form of a step's error, from which later runs get one that the same `except` takes."""

import json
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import reduce
from types import MemberDescriptorType
from typing import Any, NoReturn

from ..._model import wire
from ..._model.errors import (
    ActaError,
    BusinessException,
    QueueFull,
    StepTimedOut,
    SystemException,
    UnsavableResult,
    queue_full_class,
)
from ..._model.json import encode
from ..outcome import failure
from .saved_sets import plain_type
from .step_values import class_name, freeze, subclasses, thaw

Saved = dict[str, Any]
# Fails the job for good with a message, and returns the error to raise.
Fail = Callable[[str], ActaError]

_LANGUAGE = "python"
_STAND_IN = "_acta_stands_in"
_MAX_DEPTH = 6
_MAX_VALUE_BYTES = 64 * 1024
_MAX_ERROR_BYTES = 512 * 1024
_VALIDATION_ERROR = "pydantic_core._pydantic_core:ValidationError"


def describe(error: Exception, encrypts: bool) -> Saved:
    is_own = isinstance(error, BusinessException | SystemException)
    code, details = (vars(error).get(name) if is_own else None for name in ("code", "details"))
    saved = failure(_message(error), isinstance(error, BusinessException | UnsavableResult), code, details)
    saved = {name: value for name, value in saved.items() if name != "outcome" and value is not None}
    if _size(saved.get("details")) > _MAX_VALUE_BYTES:
        del saved["details"]
    if isinstance(error, SystemException):
        saved |= wire.fields({"retry_after": vars(error).get("retry_after")})
    plain = _without_class(saved)
    if type(plain) is not type(error) or (plain.args, vars(plain)) != (error.args, vars(error)):
        saved["class"] = {"language": _LANGUAGE, **_Packer(encrypts).error(error, 0)}
    return saved


def rebuild(saved: Saved, step: str, declared: list[type[BaseException]], fail: Fail) -> Exception:
    if not (state := saved.get("class")) or (state["language"] != _LANGUAGE and saved["kind"] == "business"):
        return _without_class(saved)
    failed = f"the step {step!r} failed in an earlier run with {state['name']}"
    if state["language"] != _LANGUAGE:
        raise fail(f"{failed}, which only a {state['language']} worker can raise again; restart the job on one")
    unpacker = _Unpacker(step, declared)
    try:
        error: Exception = unpacker.error(state)
    except Exception as problem:
        short_name = state["name"].rpartition(":")[2].rpartition("<locals>.")[2]
        raise fail(
            f"{failed}, which this worker cannot raise again ({problem}); add `errors=[{short_name}]` to the step's "
            "options, and `orchestrator jobs restart` then continues the job"
        ) from None
    unpacker.fail = fail
    return error


def _without_class(saved: Saved) -> Exception:
    message, code, details = saved["message"], saved.get("code"), saved.get("details")
    if saved["kind"] == "business":
        return BusinessException(message, code, details)
    kind = StepTimedOut if code == "step-timeout" else SystemException
    return kind(message, code, details, saved.get("retryAfter"))


class _Packer:
    """Gives each value a form `{kind: content}`. One that would not read back the same becomes `lost`."""

    def __init__(self, encrypts: bool) -> None:
        self._encrypts = encrypts
        self._room = _MAX_ERROR_BYTES

    def error(self, error: BaseException, depth: int) -> Saved:
        kind, state = type(error), {}
        if kind is not QueueFull and kind.__name__ == "QueueFull" and kind.__bases__[0] is QueueFull:
            kind, state = kind.__bases__[1], {"isQueueFull": True}
        saved: Saved = {**state, "name": class_name(kind), "message": _message(error)}
        self._room -= _size(saved)
        saved["args"] = [self._value(argument, depth + 1) for argument in error.args]
        saved["attributes"] = {name: self._value(value, depth + 1) for name, value in _attributes(error)}
        if saved["name"] == _VALIDATION_ERROR:
            invalid: Any = error
            with suppress(ValueError):
                saved["validation"] = self._value([invalid.title, json.loads(invalid.json(include_url=False))], 0)
        if error.__cause__ is not None:
            saved["cause"] = self._value(error.__cause__, depth + 1)
        return saved

    def _value(self, value: Any, depth: int) -> Saved:
        with suppress(Exception):
            if depth <= _MAX_DEPTH and self._room > 0:
                return self._whole(value, depth)
        # A number is no secret, and is what a handler reads most, as in `error.response.status_code`.
        members = getattr(value, "__dict__", {}).items() if self._room > 0 else ()
        numbers = {name: member for name, member in members if type(member) in (int, bool) and name[0] != "_"}
        return {"lost": type(value).__name__, "numbers": numbers}

    def _whole(self, value: Any, depth: int) -> Saved:
        if isinstance(value, BaseException):
            return {"error": self.error(value, depth)}
        with suppress(Exception):
            frozen = freeze(value, encrypts=self._encrypts)
            size, back = _size(frozen), thaw(frozen)
            if size <= _MAX_VALUE_BYTES and plain_type(back) is plain_type(value) and back == value:
                self._room -= size
                return {"value": frozen}
        if type(value) in (list, tuple) and len(value) <= 1000:
            return {type(value).__name__: [self._value(member, depth + 1) for member in value]}
        if type(value) is dict and len(value) <= 1000:
            return {"dict": [[self._whole(key, depth + 1), self._value(value[key], depth + 1)] for key in value]}
        raise TypeError


class _Unpacker:
    def __init__(self, step: str, declared: list[type[BaseException]]) -> None:
        self.step = step
        self.fail: Fail = ActaError
        self._declared = declared

    def error(self, saved: Saved) -> Any:
        kind = _find_class(saved["name"], self._declared)
        kind = queue_full_class(kind) if saved.get("isQueueFull") else kind
        if "validation" in saved:
            return _validation_error(kind, *self._value(saved["validation"]))
        error, message = self._instance(kind, saved), saved["message"]
        if _message(error) == message:
            return error
        # Its text comes from something that could not be saved.
        members = {"__module__": kind.__module__, "__str__": lambda _: message, _STAND_IN: True}
        return self._instance(type(kind.__name__, (kind,), members), saved)

    def _instance(self, kind: Any, saved: Saved) -> Any:
        """Not through the constructor, which may take other arguments than `args`."""
        args = tuple(map(self._value, saved["args"]))
        builtin = next(base for base in kind.__mro__ if base.__module__ == "builtins")
        is_group = builtin.__name__.endswith("ExceptionGroup")
        try:
            error = builtin.__new__(kind, *args[: 2 * is_group])
        except TypeError:  # It is a class of an extension module.
            error = kind.__new__(kind)
        object.__setattr__(error, "args", args)
        attributes, read_only = {name: self._value(value) for name, value in saved["attributes"].items()}, {}
        for name, value in attributes.items():
            if not isinstance(member := getattr(kind, name, None), MemberDescriptorType):
                vars(error)[name] = value
                continue
            try:
                member.__set__(error, value)
            except AttributeError:
                read_only[name] = value
        if read_only and not is_group:  # psycopg2 takes its `pgcode` in this way.
            error.__setstate__({name: value for name, value in read_only.items() if not isinstance(value, _Lost)})
        if "cause" in saved:
            cause = self._value(saved["cause"])
            cause = ActaError(f"the cause was {cause!r}") if isinstance(cause, _Lost) else cause
            object.__setattr__(error, "__cause__", cause)
        return error

    def _value(self, saved: Saved) -> Any:
        match saved:
            case {"value": value}:
                return thaw(value)
            case {"list": members}:
                return list(map(self._value, members))
            case {"tuple": members}:
                return tuple(map(self._value, members))
            case {"dict": pairs}:
                return {self._value(key): self._value(value) for key, value in pairs}
            case {"error": error}:
                with suppress(LookupError):
                    return self.error(error)
                return _Lost(self, error["name"], {})
        return _Lost(self, saved["lost"], saved["numbers"])


class _Lost:
    """Stands for a part of an error that could not be saved. To use it is to fail the job."""

    def __init__(self, unpacker: _Unpacker, kind: str, numbers: dict[str, int]) -> None:
        vars(self).update(numbers, _unpacker=unpacker, _kind=kind)

    def __repr__(self) -> str:
        return f"<{self._kind}, which was not saved>"

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):  # Tools probe for such names.
            raise AttributeError(name)
        self._refuse()

    def _refuse(self, *_: object) -> NoReturn:
        raise self._unpacker.fail(
            f"the step {self._unpacker.step!r} failed in an earlier run, and the handler now reads the {self._kind} in "
            "its error, which could not be saved; catch the error inside the step, and return or raise what you need"
        )

    __bool__ = __eq__ = __lt__ = __le__ = __gt__ = __ge__ = __len__ = __iter__ = __getitem__ = _refuse
    __contains__ = __call__ = __int__ = __float__ = __hash__ = _refuse


def _attributes(error: BaseException) -> Iterator[tuple[str, Any]]:
    yield from vars(error).items()
    for base in type(error).__mro__[:-2]:
        for name, member in vars(base).items():
            if isinstance(member, MemberDescriptorType) and not name.startswith("__"):
                with suppress(AttributeError):
                    # A built-in class shows an unset member as None, but prints one that is set to None.
                    if (value := member.__get__(error)) is not None or "__slots__" in vars(base):
                        yield name, value


def _validation_error(kind: Any, title: str, problems: list[Saved]) -> Any:
    """pydantic's error has no attributes, and only this constructor."""
    try:
        return kind.from_exception_data(title, [{**each, "loc": tuple(each["loc"])} for each in problems])
    except (KeyError, TypeError):  # A validator has its own type of error.
        custom = sys.modules["pydantic_core"].PydanticCustomError
        own = [{**each, "type": custom(each["type"], each["msg"]), "loc": tuple(each["loc"])} for each in problems]
        return kind.from_exception_data(title, own)


def _find_class(name: str, declared: list[type[BaseException]]) -> Any:
    """Search the classes that exist. Saved data never chooses a module to import."""
    if kind := next((kind for kind in declared if class_name(kind) == name), None):
        return kind
    if renamed := [kind for kind in declared if kind.__name__ == name.replace(":", ".").rpartition(".")[2]]:
        return renamed[0]  # It has moved to another module.
    if "<locals>" in name:
        raise LookupError("a function defines the class anew in each call")
    found = {kind for kind in subclasses(BaseException) if class_name(kind) == name and _STAND_IN not in vars(kind)}
    if len(found) > 1:  # A module that was reloaded has left its old classes behind.
        found = {kind for kind in found if _in_its_module(kind) is kind}
    if len(found) != 1:
        raise LookupError("it has not imported the class, or has several of that name")
    return found.pop()


def _in_its_module(kind: type) -> object:
    return reduce(
        lambda owner, name: getattr(owner, name, None), kind.__qualname__.split("."), sys.modules.get(kind.__module__)
    )


def _message(error: BaseException) -> str:
    try:
        return wire.text(error)[:_MAX_VALUE_BYTES]
    except Exception:
        return type(error).__name__


def _size(value: Any) -> int:
    return len(encode(value))
