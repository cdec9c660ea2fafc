"""A store's past, for `slkv`. It is no part of the public client. `reader.py` has the operations."""
