"""`slkv run`: gives the keys below a prefix to a command, as variables or as files, and follows their changes."""
