"""Scripts outside the repository build resources from here. Tests use `tests.support.operator.objects`."""

from tests.support.operator.objects import build_resource, build_topic

__all__ = ["build_resource", "build_topic"]
