"""The applied state, and the watchers and requests that wait for it to advance."""
