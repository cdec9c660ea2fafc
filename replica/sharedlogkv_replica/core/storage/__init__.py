"""The map, and the containers that it is made of."""
