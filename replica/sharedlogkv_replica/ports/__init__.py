"""The common parts of all servers: limits, counters, and the accounts of their connections' memory."""
