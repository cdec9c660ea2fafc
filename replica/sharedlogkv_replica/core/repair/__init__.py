"""Finds wrong maps and damaged logs, and decides what follows."""
