"""The list of outages in Argo CD's health check."""

import re
import textwrap
from typing import Final

from sharedlogkv.api.reasons import OUTAGES, Kind, select
from tools.project import REPOSITORY

PATH: Final = REPOSITORY / "dist/argocd-health.yaml"


def fill_outages(text: str) -> str:
    """Return the file with the outages that are neither a part of a change, nor shown by `Stalled`."""
    outages = sorted(set(OUTAGES) - set(select(Kind.NORMAL, Kind.CHANGE, Kind.STALL)))
    entries = textwrap.indent("".join(f"{reason} = true,\n" for reason in outages), " " * 6)
    return re.sub(r"(?<=local outages = \{\n).*?(?=^    \})", entries, text, count=1, flags=re.DOTALL | re.MULTILINE)
