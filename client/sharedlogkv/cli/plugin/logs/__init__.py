"""`kubectl slkv logs`: `lines` parses and formats, `pod_log` reads one pod, and `command` merges all pods."""
