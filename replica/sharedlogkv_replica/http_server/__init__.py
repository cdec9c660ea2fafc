"""An HTTP/1.1 server: connections, framing, limits and routing. It knows no endpoint."""
