"""The limits that keep tenants apart."""
