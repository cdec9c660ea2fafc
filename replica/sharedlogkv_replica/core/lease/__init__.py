"""The leases of clients. The leader's own lease is in `core/leadership/`."""
