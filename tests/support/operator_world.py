"""Scripts outside the repository run the operator on fakes from here. Tests use `tests.support.operator.world`."""

from tests.support.operator.world import World

__all__ = ["World"]
