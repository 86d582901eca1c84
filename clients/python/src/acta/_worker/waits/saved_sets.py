"""The sets in a step's result, which iterate in their saved order.

A plain set's order depends on the process's hash seed. Calls of one name count in order, so a loop over such a set
would get other members' results in a replay.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Any


def _keeping_order(name: str) -> Callable[..., Any]:
    """Wrap a method that returns a new set."""

    def method(self: _Ordered, *others: Any) -> Any:
        result = getattr(self._plain, name)(self, *others)
        if result is NotImplemented:
            return result
        kind = SavedFrozenset if isinstance(result, frozenset) else SavedSet
        return kind(_in_order(result, self._order))

    return method


def _in_order(members: Any, order: list[Any]) -> Iterator[Any]:
    """Members that `order` lacks come last, sorted by their `repr`, because they may not be comparable."""
    yield from filter(members.__contains__, order)
    plain: Any = frozenset if isinstance(members, frozenset) else set
    yield from sorted(plain.difference(members, order), key=repr)


class _Ordered:
    _plain: Any
    # The members that it began with. No method that changes the set has to update this.
    _order: list[Any]

    def __iter__(self) -> Iterator[Any]:
        return _in_order(self, self._order)

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (list(self),)

    def __repr__(self) -> str:
        if not (members := ", ".join(map(repr, self))):
            return repr(self._plain())
        return f"{{{members}}}" if self._plain is set else f"frozenset({{{members}}})"

    copy = _keeping_order("copy")
    union = _keeping_order("union")
    intersection = _keeping_order("intersection")
    difference = _keeping_order("difference")
    symmetric_difference = _keeping_order("symmetric_difference")
    __or__, __ror__ = _keeping_order("__or__"), _keeping_order("__ror__")
    __and__, __rand__ = _keeping_order("__and__"), _keeping_order("__rand__")
    __sub__, __rsub__ = _keeping_order("__sub__"), _keeping_order("__rsub__")
    __xor__, __rxor__ = _keeping_order("__xor__"), _keeping_order("__rxor__")


class SavedSet(_Ordered, set[Any]):
    _plain = set

    def __init__(self, members: Iterable[Any] = ()) -> None:
        self._order = list(dict.fromkeys(members))
        super().__init__(self._order)

    def pop(self) -> Any:
        while self:
            self._order = self._order or list(self)
            if (member := self._order.pop()) in self:
                self.remove(member)
                return member
        raise KeyError("pop from an empty set")


class SavedFrozenset(_Ordered, frozenset[Any]):
    _plain = frozenset

    def __new__(cls, members: Iterable[Any] = ()) -> SavedFrozenset:
        order = list(dict.fromkeys(members))
        self = super().__new__(cls, order)
        self._order = order
        return self


def plain_type(value: object) -> type:
    """The type of `value`, or the built-in one that it stands for."""
    return value._plain if isinstance(value, _Ordered) else type(value)
