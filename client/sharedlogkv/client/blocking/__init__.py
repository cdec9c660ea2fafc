"""`BlockingStore`: the asyncio client on a thread of its own. ADR 39 explains how it survives a fork."""
