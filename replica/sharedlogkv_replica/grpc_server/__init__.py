"""A gRPC server on HTTP/2, and calls that any transport can carry. It knows no service and no message type."""
