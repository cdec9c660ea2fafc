"""The resource and the observed objects, parsed into the values that all decisions use."""
