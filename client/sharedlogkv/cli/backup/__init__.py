"""The commands `backup` and `restore`: the format of a backup, and the places where it is kept."""
