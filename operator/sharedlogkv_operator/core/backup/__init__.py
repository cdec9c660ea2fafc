"""Scheduled backups and restores: their Jobs, their schedule, and what the status says of them."""
