"""`slkv run` and `slkv lock`: the commands that start another program, and stay as its parent."""
