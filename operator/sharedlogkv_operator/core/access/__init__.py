"""A store's tokens and certificates: its Secrets, and the access file that the replicas read."""
