"""The Python client and the command `slkv`, and the small modules that all programs of SharedLogKV share."""

__version__ = "0.4.0"
