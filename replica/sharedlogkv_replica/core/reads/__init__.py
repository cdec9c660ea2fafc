"""Decides when the map may answer a read, and evaluates the ranges and compares of etcd's API."""
