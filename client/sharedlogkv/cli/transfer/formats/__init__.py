"""The formats that hold many keys in one file."""
