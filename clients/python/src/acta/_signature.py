"""Converts between a task's typed arguments and its payload."""

import inspect
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, get_type_hints

from ._errors import BusinessException
from ._json import encode, snapshot

if TYPE_CHECKING:
    from pydantic import TypeAdapter


class Signature:
    def __init__(self, function: Callable[..., Any], name: str) -> None:
        self._function = function
        self._name = name
        self._signature = inspect.signature(function)
        self._adapters: dict[str, TypeAdapter[Any] | None] = {}
        for parameter in self._signature.parameters.values():
            if parameter.kind not in (parameter.POSITIONAL_OR_KEYWORD, parameter.KEYWORD_ONLY):
                raise TypeError(f"the task {name} cannot have the parameter {parameter}; payloads name each argument")

    def to_payload(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> dict[str, Any]:
        """Defaults are left out, so that those of the worker's release apply."""
        payload = {}
        for name, value in self._bind(args, kwargs).items():
            try:
                if adapter := self._adapter(name):
                    value = adapter.dump_python(
                        adapter.validate_python(value), mode="json", by_alias=True, round_trip=True
                    )
                payload[name] = snapshot(value)
                self._convert(name, payload[name])
            except ValueError as error:
                raise ValueError(f"{self._name}: {_describe(name, error)}") from None
        return payload

    def to_arguments(self, payload: Any) -> dict[str, Any]:
        """Raises BusinessException, because another attempt would find the same payload."""
        if not isinstance(payload, dict | None):
            raise BusinessException(f"{self._name}: the payload must be an object of arguments", "invalid-payload")
        try:
            arguments = self._bind((), payload or {})
        except TypeError as error:
            raise BusinessException(str(error), "invalid-payload") from None
        for name, value in arguments.items():
            try:
                arguments[name] = self._convert(name, value)
            except ValueError as error:
                raise BusinessException(f"{self._name}: {_describe(name, error)}", "invalid-payload") from None
        return arguments

    def to_result(self, output: Any) -> Any:
        return self._convert("return", output)

    def _bind(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> dict[str, Any]:
        try:
            return dict(self._signature.bind(*args, **kwargs).arguments)
        except TypeError as error:
            raise TypeError(f"{self._name}: {error}") from None

    def _convert(self, name: str, value: Any) -> Any:
        adapter = self._adapter(name)
        return adapter.validate_json(encode(value)) if adapter else value

    def _adapter(self, name: str) -> "TypeAdapter[Any] | None":
        """Built at first use, when the names in the annotations are defined."""
        if name not in self._adapters:
            # Programs without tasks are spared the time of this import.
            from pydantic import PydanticUserError, TypeAdapter

            try:
                annotation = get_type_hints(self._function, include_extras=True).get(name, Any)
                self._adapters[name] = None if annotation is Any else TypeAdapter(annotation)
            except (NameError, PydanticUserError) as error:
                raise TypeError(
                    f"{self._name}: the type of {name!r} has no JSON form, or is not defined at run time; pass an id "
                    "instead of an object such as a database row, and use acta.current_item() for the item"
                ) from error
        return self._adapters[name]


def _describe(name: str, error: Any) -> str:
    """Name each fault's place, without the values, which may be confidential."""
    if not hasattr(error, "errors"):
        return f"{name}: {error}"
    return "; ".join(f"{'.'.join(map(str, [name, *fault['loc']]))}: {fault['msg']}" for fault in error.errors())
