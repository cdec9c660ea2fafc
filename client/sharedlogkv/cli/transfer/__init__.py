"""The commands `import` and `export`, which move the keys of a prefix between a running store and files."""
