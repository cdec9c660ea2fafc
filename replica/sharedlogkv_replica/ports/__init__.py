"""What the servers of all protocols share: limits, counters, and the accounts of their connections' memory."""
