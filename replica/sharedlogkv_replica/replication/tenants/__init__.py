"""Gives the map its quotas, and reports their use. `service/tenants/` has the map of all limits."""
