"""Runs the stages of `make test`, `make test-rest` and similar targets, and prints how long each one took.

`targets` and `long_targets` arrange the stages of `builds` and `suites`. `runner` runs them, `long_run` runs the parts
of `make test-long`, and `report` prints the results. The Makefile starts this program with the system's Python, before
there is a virtual environment. So it uses the standard library only.
"""
