"""The attempts of a request to S3, within `--timeout`. boto3's own retries count attempts, and end before the body.

An attempt ends after a silence of a third of the timeout. The next one waits for two thirds, because the storage may
only be slow. A transfer that flows has no limit. Each handshake of a new connection may take the whole timeout,
because a second connection starts beside a slow one.
"""

import math
import threading
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, TypeVar

from sharedlogkv.cli.backup.s3.failures import SILENCES, describe_failure
from sharedlogkv.cli.backup.s3.redaction import Redactor
from sharedlogkv.cli.backup.s3.settings import InvalidSetting, Settings
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.client.retries import ATTEMPTS_PER_TIMEOUT, backoff_seconds, logger
from sharedlogkv.network.blocking import find_failed_step

if TYPE_CHECKING:
    from types_boto3_s3 import S3Client

_T = TypeVar("_T")


class Requests:
    """Sends the requests of one command. Threads may share it.

    It translates every exception of boto3, which also raises plain ones. A traceback could quote a credential.
    """

    def __init__(self, *, timeout_seconds: float) -> None:
        self._timeout_seconds = timeout_seconds
        self._first_silence_seconds = timeout_seconds / ATTEMPTS_PER_TIMEOUT
        self._redactor = Redactor()
        self._clients: dict[float, S3Client] = {}  # by the silence that ends an attempt
        self._lock = threading.Lock()
        try:
            self.settings = Settings(self._redactor, step_seconds=timeout_seconds)
            self._get_client(self._first_silence_seconds)
        except InvalidSetting as error:
            raise CommandFailed(f"the settings for S3 are not valid: {error}", ExitStatus.USAGE) from error
        except Exception as error:
            text, status, _ = describe_failure(error, self._redactor)
            if status is ExitStatus.FAILED:
                raise CommandFailed(f"the settings for S3 are not valid: {text}", ExitStatus.USAGE) from error
            raise CommandFailed(f"can't log in to S3: {text}", status) from error

    def send(
        self,
        action: str,
        attempt: "Callable[[S3Client], _T]",
        *,
        get_progress: Callable[[], int] = lambda: 0,
        max_attempts: int | None = None,
    ) -> _T:
        """Return the result of the first attempt that succeeds.

        Args:
            action: what fails, for messages, such as `read s3://bucket/key`.
            attempt: makes one attempt.
            get_progress: returns the bytes that have arrived. When they grow, the time and the attempts begin anew.
            max_attempts: a limit in place of the user's.

        Raises:
            CommandFailed: with `ExitStatus.UNAVAILABLE` if a passing failure has outlasted the time or the attempts.
        """
        limit = max_attempts or self.settings.max_attempts or math.inf
        silence_seconds, progress = self._first_silence_seconds, get_progress()
        left_seconds, failures, pauses = self._timeout_seconds, 0, backoff_seconds()
        while True:
            started_at = time.monotonic()
            try:
                return attempt(self._get_client(silence_seconds))
            except CommandFailed:
                raise
            except Exception as error:
                failure = describe_failure(error, self._redactor)
                if get_progress() > progress:
                    progress = get_progress()
                    left_seconds, failures, pauses = self._timeout_seconds, 0, backoff_seconds()
                elif (step := find_failed_step(error)) and isinstance(step.__cause__, TimeoutError):
                    left_seconds -= time.monotonic() - started_at
                else:
                    left_seconds -= min(time.monotonic() - started_at, silence_seconds)  # a long upload has flowed
                    if isinstance(error, SILENCES):
                        silence_seconds = self._timeout_seconds - self._first_silence_seconds
                failures += 1
                pause_seconds = max(next(pauses), failure.retry_after_seconds)
                if failure.status is not ExitStatus.UNAVAILABLE or failures >= limit or pause_seconds >= left_seconds:
                    raise CommandFailed(f"can't {action}: {failure.text}", failure.status) from error
            logger.debug("retrying a request to S3: %s", failure.text)
            time.sleep(pause_seconds)
            left_seconds -= pause_seconds

    def _get_client(self, silence_seconds: float) -> "S3Client":
        with self._lock:  # boto3's clients are thread-safe, but its session is not
            if silence_seconds not in self._clients:
                self._clients[silence_seconds] = self.settings.create_client(silence_seconds=silence_seconds)
            return self._clients[silence_seconds]
