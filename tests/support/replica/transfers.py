"""Looks into the queues of `Transfers`."""


def count_jobs(transfers, room):
    """Return the number of jobs that wait for `room`."""
    return len(transfers._queues[room])


def has_long_work(transfers):
    """Return whether a job may run. How many turns of the loop it needs depends on the speed of the machine."""
    return any(queue.has_work for queue in transfers._queues.values())
