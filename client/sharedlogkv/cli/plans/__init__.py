"""The plan of `undo` and `import`: it is shown, confirmed, and written with conditions."""
