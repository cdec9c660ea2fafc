"""The parts of `kubectl slkv` that `slkv` lacks: finding a store in Kubernetes, and the status screen."""
