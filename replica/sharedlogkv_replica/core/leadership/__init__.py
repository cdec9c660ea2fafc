"""Who may write to the log: the owner of the store, and the election of its leader."""
