"""Writes the files and tables that are derived from other files: `make generate`."""
