"""Turns the outcome of a pass into the store's status and conditions."""
