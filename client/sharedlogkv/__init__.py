"""The Python client and the command `slkv`, and the small modules that all programs of SharedLogKV share."""

import pkgutil

__version__ = "0.5.0"

# In the repository, `sharedlogkv.kafka` is in `server-common/`. Only the operator and the replica need it.
__path__[:] = pkgutil.extend_path(__path__, __name__)
