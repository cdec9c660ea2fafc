"""The command `slkv`, which is also the kubectl plugin `kubectl slkv`. docs/cli.md describes it."""
