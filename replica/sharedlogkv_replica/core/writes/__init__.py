"""Transactions, and the planner that turns them into records."""
