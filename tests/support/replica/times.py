"""Makes the output of `slkv` comparable, although it has the times of changes."""

import re

LOCAL_TIME = r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{3}(?:[+-]\d\d:\d\d)?"


def strip_times(output):
    """Return the output without the times in its tables, differences and JSON."""
    return re.sub(rf'   \({LOCAL_TIME}\)|{LOCAL_TIME}(?: +|, )|\bTIME +|,"time":"[^"]+"', "", output)
