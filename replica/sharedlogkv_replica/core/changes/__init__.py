"""The latest changes of the map, for watches and past reads."""
