"""Folders with one file for each key."""
