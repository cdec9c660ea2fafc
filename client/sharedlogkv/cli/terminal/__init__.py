"""The command's contact with its terminal: streams, printed text, progress and signals."""
