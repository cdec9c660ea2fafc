"""Decides whether a topic may be created, adopted, changed or deleted, and notices that it has lost data."""
