"""Endpoints of the data port and the admin port. Each one parses a request, calls `service/`, and renders."""
