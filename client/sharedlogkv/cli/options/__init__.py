"""The commands and their options, one module for each family. These modules load at each start, so they stay light."""
