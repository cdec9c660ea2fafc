"""A store at a past revision or moment, its changes, and the commands `history` and `diff`."""
