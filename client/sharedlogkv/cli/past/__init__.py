"""The commands `history` and `diff`, and the way of all commands to `client/past/`."""
