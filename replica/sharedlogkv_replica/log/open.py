"""Opens the log for a configured URL. Only this module knows all implementations."""

import logging
import re
from collections.abc import Mapping
from typing import Final
from urllib.parse import unquote

from sharedlogkv.inputs import typed
from sharedlogkv_replica.errors import ConfigError
from sharedlogkv_replica.log.base import SharedLog
from sharedlogkv_replica.log.file import FileLog, parse_path
from sharedlogkv_replica.log.kafka.security import PLAINTEXT, KafkaSecurity, choose_client_id
from sharedlogkv_replica.log.memory import MemoryLog, MemoryPartition

logger = logging.getLogger(__name__)

LOCAL_BATCH_LIMIT_BYTES: Final = 2 << 20
"""The least batch limit of a file or memory log. It has room for a request with the default limit of values."""

MEMORY_COMPACTION_LAG_SECONDS: Final = 10.0
"""Long enough for a client's retries. Short enough that a few keys take little memory, however often they are
overwritten."""

_KINDS: Final = ("memory", "file", "kafka")
_BROKERS_AND_TOPIC: Final = re.compile(r"((SASL_)?(PLAINTEXT|SSL)://)?[^/]+:[0-9]+([ ,][^/]*)?/[^/]+", re.IGNORECASE)


def complete_log_url(text: str, *, allow_bare_name: bool = False) -> str:
    """Return the URL of the log that a user names. `host:port/topic` is a topic, and a path is a file.

    A single word may be meant as a topic, so it names a file only with `allow_bare_name`.

    Raises:
        ConfigError: the text names no log. A misspelt URL does not become the name of a new file.
    """
    scheme, colon, rest = text.partition(":")
    kind = scheme.lower()
    if text.lower() == "memory:" or (colon and kind == "file") or (kind == "kafka" and rest.startswith("/")):
        return f"{kind}:{rest}"
    if _BROKERS_AND_TOPIC.fullmatch(text):
        return f"kafka://{text}"
    is_bare_name = text.strip().lower() not in ("", *_KINDS)
    is_file_name = not colon and ("." in text or "/" in text or (allow_bare_name and is_bare_name))
    if is_file_name or text.startswith(("/", "./", "../", "~")):
        return typed.parse_path(text).absolute().as_uri()
    raise ConfigError(
        f"the log {text!r} is none of `memory:`, `file:///path`, `./path` and `kafka://host:port[,host:port...]/topic`"
    )


def name_log(url: str) -> str:
    """Return the name of the log's topic or file, without its brokers or its folder. `url` is complete."""
    return unquote(url.rpartition("/")[2]).removesuffix(":")


def open_log(
    url: str,
    *,
    expected_id: str | None = None,
    security: KafkaSecurity = PLAINTEXT,
    zone: str = "",
    client_id: str | None = None,
    value_limit_bytes: int = 0,
    declared_config: Mapping[str, str] | None = None,
    writes: bool = True,
    is_encrypted: bool = False,
) -> SharedLog:
    """Return a handle on the log that `url` names. It does not connect before its `open()`.

    Args:
        url: `memory:` for a new log in this process's memory, `file:///path` for a log in a file, or
            `kafka://host:port[,host:port...]/topic`. `open()` creates the file if it does not exist. The short
            forms of `complete_log_url` work, too.
        expected_id: the only log id that `open()` accepts. None accepts any id.
        security: how to connect to Kafka. Other logs ignore it.
        zone: `broker.rack` of the Kafka brokers to read from, if possible. Other logs ignore it.
        client_id: name of the Kafka clients; see `choose_client_id`. Other logs ignore it.
        value_limit_bytes: a file or memory log accepts batches of twice this size. A topic has its own limit.
        declared_config: the values of settings that Kafka does not report. Other logs ignore it.
        writes: False if the store is only read, so that Kafka need not report the settings of a writer.
        is_encrypted: doubles the batches of a file or memory log, so that the same transactions fit.

    Raises:
        ConfigError: the URL names no log, or `security` does not fit the brokers.
    """
    url = complete_log_url(url)
    batch_limit_bytes = max(LOCAL_BATCH_LIMIT_BYTES, 2 * value_limit_bytes) * (2 if is_encrypted else 1)
    if url == "memory:":
        partition = MemoryPartition(
            batch_limit_bytes=batch_limit_bytes, compaction_lag_seconds=MEMORY_COMPACTION_LAG_SECONDS
        )
        return MemoryLog(partition, expected_id=expected_id)
    if url.startswith("file:"):
        return FileLog(parse_path(url), expected_id=expected_id, creates=True, batch_limit_bytes=batch_limit_bytes)
    # Other logs start sooner without the Kafka libraries.
    from sharedlogkv_replica.log.kafka.log import KafkaLog, parse_location  # noqa: PLC0415

    location = parse_location(url)
    security = security.for_brokers(location.bootstrap_servers, location.protocols)
    properties = security.read_properties()
    if properties and properties.ignored:
        logger.info("settings of client.properties have no effect", extra={"settings": properties.ignored})
    return KafkaLog(
        location,
        expected_id=expected_id,
        security=security,
        zone=zone,
        client_id=choose_client_id(client_id, properties),
        declared_config=declared_config,
        writes=writes,
    )
