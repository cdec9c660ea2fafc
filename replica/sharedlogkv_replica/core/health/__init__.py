"""Whether a replica keeps up: readiness, lag, overload and memory."""
