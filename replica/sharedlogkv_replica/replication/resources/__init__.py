"""Measures the memory and processor time of the process, and reacts to a shortage."""
