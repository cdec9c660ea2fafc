"""Finds past states and changes in the log, where the history in memory (`core/changes/`) no longer has them."""
