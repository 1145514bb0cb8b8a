"""The results of indexing a stored array. They are read-only, because a write to such a copy would be lost."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import numpy as np

from .errors import InvalidArgument


def _in_place(name: str) -> Callable[[Selection, Any], Any]:
    def operate(self: Selection, other: Any) -> Any:
        return getattr(np.asarray(self) if self.flags.writeable else np.array(self), name)(other)

    return operate


class Selection(np.ndarray[Any, np.dtype[Any]]):
    """A read-only array whose operators such as += return a new array. `array[0] += 1` then assigns that to the row."""

    def __setitem__(self, index: Any, value: Any) -> None:
        if not self.flags.writeable:
            raise InvalidArgument(
                "cannot assign to the result of indexing a stored array, which is a read-only copy; "
                "write array[i, j] = x instead of array[i][j] = x, or call copy() to get a local array"
            )
        np.asarray(self)[index] = value

    def copy(self, order: Any = "C") -> Any:
        return np.asarray(self).copy(order)

    def __array_wrap__(self, array: Any, context: Any = None, return_scalar: bool = False) -> Any:
        return np.asarray(array)[()]  # the result of a computation is an ordinary array or scalar

    def __reduce_ex__(self, protocol: Any) -> Any:
        return np.array(self).__reduce_ex__(protocol)

    def __repr__(self) -> str:
        return repr(np.asarray(self))


for _operator in "add sub mul matmul truediv floordiv mod pow lshift rshift and xor or".split():
    setattr(Selection, f"__i{_operator}__", _in_place(f"__i{_operator}__"))


def read_only(result: Any) -> Any:
    """Protect an array or a record, whose fields can be assigned. Other scalars are immutable."""
    if not isinstance(result, (np.ndarray, np.void)):
        return result
    array = np.asarray(result).view(Selection)
    array.flags.writeable = False
    return array if isinstance(result, np.ndarray) else array[()]
