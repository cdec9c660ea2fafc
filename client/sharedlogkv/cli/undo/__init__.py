"""The command `undo`: finds the writes that take changes back."""
