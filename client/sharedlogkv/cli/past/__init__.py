"""A store at a past revision or moment, and the command `diff`."""
