"""etcd's JSON gateway: the same calls as over gRPC, sent as JSON over HTTP/1.1."""
