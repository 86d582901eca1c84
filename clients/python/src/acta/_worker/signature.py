"""Converts between a task's typed arguments and its payload, and between its result and its output."""

import inspect
import sys
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any, get_type_hints

from .._encryption.cipher import Cipher
from .._model.codec import AnyCodec, Changed, Codec, describe, describe_encrypted
from .._runtime.logger import logger
from .facts import invalid_payload

_RETURN = "return"


class Signature:
    def __init__(self, function: Callable[..., Any], name: str, cipher: Cipher) -> None:
        self.cipher = cipher
        self._describe = describe_encrypted if cipher.encrypts else describe
        self._function = function
        self._name = name
        self._signature = read_signature(function)
        self._codecs: dict[str, Codec | AnyCodec] = {}
        for parameter in self._signature.parameters.values():
            if parameter.kind not in (parameter.POSITIONAL_OR_KEYWORD, parameter.KEYWORD_ONLY):
                raise TypeError(f"the task {name} cannot have the parameter {parameter}; payloads name each argument")

    def to_payload(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> dict[str, Any]:
        """Defaults are left out, so that those of the worker's release apply."""
        arguments = {name: self._validate(name, value) for name, value in self._bind(args, kwargs).items()}
        # In the payload, a declared secret looks like any other text.
        self.cipher.refuse_readable_secrets(arguments)
        return {name: self._dump(name, value) for name, value in arguments.items()}

    def to_arguments(self, payload: Any) -> dict[str, Any]:
        """Raises BusinessException, because another attempt would find the same payload."""
        if not isinstance(payload, dict | None):
            raise invalid_payload(f"{self._name}: the payload must be an object of arguments")
        try:
            arguments = self._bind((), payload or {})
        except TypeError as error:
            raise invalid_payload(str(error)) from None
        for name, value in arguments.items():
            try:
                arguments[name] = self._codec(name).load(value)
            except ValueError as error:
                raise invalid_payload(f"{self._name}: {self._describe(name, error)}") from None
        return arguments

    def to_output(self, result: Any) -> Any:
        """The work is done, so a result that does not fit the return type is kept as a handler's would be."""
        if result is None:
            return None
        try:
            codec = self._codec(_RETURN)
        except TypeError:
            return result
        try:
            return codec.dump(codec.validate(result))
        except Exception as error:  # A model's own validators run here.
            logger.warning("the result of %s does not fit its type: %s", self._name, self._describe(_RETURN, error))
            return result

    def to_result(self, output: Any) -> Any:
        try:
            return self._codec(_RETURN).load(output)
        except ValueError as error:
            if self.cipher.encrypts:
                raise ValueError(f"{self._name}: {self._describe(_RETURN, error)}") from None
            raise

    def _bind(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> dict[str, Any]:
        try:
            return dict(self._signature.bind(*args, **kwargs).arguments)
        except TypeError as error:
            raise TypeError(f"{self._name}: {error}") from None

    def _validate(self, name: str, value: Any) -> Any:
        try:
            return self._codec(name).validate(value)
        except ValueError as error:
            raise ValueError(f"{self._name}: {self._describe(name, error)}") from None

    def _dump(self, name: str, value: Any) -> Any:
        try:
            return self._codec(name).dump(value, keeps_tuples=True)
        except Changed as error:
            fault = f"{name}: {error.describe(is_encrypted=self.cipher.encrypts)}"
        except (TypeError, ValueError) as error:
            fault = self._describe(name, error).removesuffix("; convert it first")
        raise ValueError(
            f"{self._name}: {fault}; annotate the parameter {name!r} with its exact type, or convert the value first"
        )

    def _codec(self, name: str) -> Codec | AnyCodec:
        """Built at first use, when the names in the annotations are defined."""
        if name not in self._codecs:
            from pydantic import PydanticUserError

            try:
                annotation = self._resolve(name)
                self._codecs[name] = AnyCodec() if annotation is Any else Codec(annotation)
            except (NameError, AttributeError, PydanticUserError) as error:
                raise TypeError(
                    f"{self._name}: the type of {name!r} has no JSON form, or is not defined at run time; pass an id "
                    "instead of an object such as a database row, and use acta.current_item() for the item"
                ) from error
        return self._codecs[name]

    def _resolve(self, name: str) -> Any:
        """Evaluate only this annotation, because another may use a name that only a type checker imports."""
        signature, function = self._signature, inspect.unwrap(self._function)
        annotation = signature.return_annotation if name == _RETURN else signature.parameters[name].annotation
        if annotation is signature.empty:
            return Any
        generics = {parameter.__name__: parameter for parameter in getattr(function, "__type_params__", ())}
        holder = SimpleNamespace(__annotations__={name: annotation})
        return get_type_hints(holder, getattr(function, "__globals__", {}), generics, include_extras=True)[name]


def read_signature(function: Callable[..., Any]) -> inspect.Signature:
    if sys.version_info >= (3, 14):  # By default, `signature` would evaluate the annotations now.
        from annotationlib import Format

        return inspect.signature(function, annotation_format=Format.FORWARDREF)
    return inspect.signature(function)
