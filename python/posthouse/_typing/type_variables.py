"""Type variables whose default is ``Any``, so that code without types passes a strict checker.

Checkers bring their own ``typing_extensions``. The package does not import it."""

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from typing_extensions import TypeForm as TypeForm
    from typing_extensions import TypeVar

    Input = TypeVar("Input", default=Any)
    Result = TypeVar("Result", default=Any)
else:
    from typing import TypeVar

    TypeForm = type
    Input = TypeVar("Input")
    Result = TypeVar("Result")

# The default of `result_type`.
UNTYPED: Any = Any
