"""Type variables whose default is ``Any``, so that code without types passes a strict checker.

Checkers bring their own ``typing_extensions``. The package does not import it. ``TypeForm`` (PEP 747) lets
``result_type`` be a union, from mypy 2.4 and pyright 1.1.414 on. A checker without it, such as mypy 1.15, checks
handlers but sees every result as ``Any``."""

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
