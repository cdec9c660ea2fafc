"""etcd's v3 API: parses its messages, calls `service/`, and renders the responses."""
