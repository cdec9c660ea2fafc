"""The rules for local files that all commands share."""
