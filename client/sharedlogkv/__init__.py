"""Programs and libraries that use a SharedLogKV store through its HTTP API."""
