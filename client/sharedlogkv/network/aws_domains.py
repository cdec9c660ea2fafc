"""The domains of AWS's partitions, from the table that comes with AWS's SDK."""

import re
from functools import cache


@cache
def build_domain_pattern() -> str:
    """Return a regular expression for domains such as `amazonaws.com`, `amazonaws.eu` and `api.aws`."""
    from botocore.loaders import Loader  # noqa: PLC0415 # only users of AWS wait for its library

    loader = Loader([Loader.BUILTIN_DATA_PATH], include_default_search_paths=False)
    partitions = [each["outputs"] for each in loader.load_data("partitions")["partitions"]]
    domains = {each[kind] for each in partitions for kind in ("dnsSuffix", "dualStackDnsSuffix")}
    return f"(?:{'|'.join(map(re.escape, sorted(domains)))})"
