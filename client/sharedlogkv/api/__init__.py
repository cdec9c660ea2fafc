"""The contract between the replica, the operator and the kubectl plugin. These modules do no IO."""
