"""`slkv import-etcd` and `slkv export-etcd`."""
