"""The operator's logger. `sharedlogkv.json_logs` writes its records."""

import logging
from typing import Final


class FieldLogger:
    """A logger that takes a constant message, and fields as keyword arguments."""

    def __init__(self, name: str) -> None:
        self._logger = logging.getLogger(name)

    def info(self, message: str, **fields: object) -> None:
        """Log a normal event."""
        self._logger.info(message, extra=fields)

    def warning(self, message: str, **fields: object) -> None:
        """Log a problem that the operator handles."""
        self._logger.warning(message, extra=fields)

    def exception(self, message: str, error: BaseException, **fields: object) -> None:
        """Log an error with its traceback."""
        self._logger.error(message, extra=fields, exc_info=error)


log: Final = FieldLogger("sharedlogkv_operator")

CHATTY_LOGGERS: Final = ("aiohttp.access", "kopf", "kubernetes")
"""Below WARNING, these libraries log every request and every watch event."""
