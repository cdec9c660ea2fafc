"""The arithmetic of quotas, shares and rates. `service/tenants/` has the map of all limits."""
