"""A store at a past revision or moment, and the commands `diff` and `undo`."""
