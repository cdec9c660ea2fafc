"""The rules that all protocols share: rights, rate limits, waits, and the data that a caller may see.

The service parses no request and renders no response. Each protocol limits the size of its own requests and values.
"""
