"""The image compiles the replica from the same sources as `make compiled`."""

import re
from pathlib import Path

REPOSITORY = Path(__file__).parents[3]


def test_the_compiler_sees_each_shared_package_that_the_replica_imports() -> None:
    """With a package missing, mypyc takes its types for `Any`, and builds other code than the tests have run."""
    before_compiling = (REPOSITORY / "Dockerfile").read_text().partition("SHAREDLOGKV_COMPILE=1")[0]
    files = [path for folder in ("replica", "server-common") for path in (REPOSITORY / folder).rglob("*.py")]
    sources = "\n".join(path.read_text() for path in files)
    imported = set(re.findall(r"^from sharedlogkv\.(\w+)\.", sources, re.MULTILINE))
    assert "COPY server-common " in before_compiling
    assert {"kafka", *re.findall(r"^COPY client/sharedlogkv/(\w+) ", before_compiling, re.MULTILINE)} == imported
