"""Reads the log into the map, and watches the log's health and the replica's lag."""
