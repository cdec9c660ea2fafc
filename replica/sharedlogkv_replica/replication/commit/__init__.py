"""Queues writes, builds batches from them, appends the batches, and finds out what became of them."""
