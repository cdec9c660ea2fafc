"""Runs the election, routes each write to the leader, and does what only a leader may do."""
