"""Configuration of the replica. Each setting is a flag and an environment variable; the flag takes precedence.

All errors are reported together, so that a wrong manifest can be corrected at once. The program then ends with exit
status 2.
"""

import argparse
import itertools
import os
import re
import socket
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from sharedlogkv import __version__
from sharedlogkv.commit import add_version_option
from sharedlogkv.inputs.addresses import add_scheme
from sharedlogkv.inputs.settings import (
    Problem,
    declare,
    in_range,
    list_settings,
    list_unknown_variables,
    parse_settings,
)
from sharedlogkv.inputs.typed import (
    parse_boolean,
    parse_integer,
    parse_member,
    parse_path,
    parse_seconds,
    parse_size,
    parse_word,
)
from sharedlogkv.kafka.login import DEFAULT_CLIENT_ID, MECHANISMS, AwsIam, Google, parse_extensions
from sharedlogkv.kafka.topic_settings import parse_declared
from sharedlogkv_replica.core.lost_revisions import MAX_LOST_REVISION
from sharedlogkv_replica.core.reads.read_consistency import ConsistencyLevel
from sharedlogkv_replica.core.writes.branch_rules import MAX_OPERATIONS
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.errors import ConfigError
from sharedlogkv_replica.log.kafka.security import KafkaSecurity, TokenEndpoint
from sharedlogkv_replica.log.open import complete_log_url
from sharedlogkv_replica.peers.address import complete_address
from sharedlogkv_replica.replication.start.progress import Source

PREFIX: Final = "SLKV_REPLICA_"


def _text(text: str) -> str | None:
    return text or None


def _file(text: str) -> Path | None:
    return parse_path(text) if text else None


def _https_url(text: str) -> str | None:
    return add_scheme(text, "https") if text else None


def _urls(text: str) -> tuple[str, ...]:
    urls = tuple(url.strip().removesuffix("/") for url in text.split(",") if url.strip())
    if not all(re.fullmatch(r"https?://[^\s/?#@]+", url) for url in urls):
        raise ValueError("must be URLs without a path, such as https://store.example:2379")
    return urls


def _peer_address(text: str) -> str | None:
    if text:
        complete_address(text, port=1)
    return text or None


def _size(text: str) -> int | None:
    return in_range(parse_size, minimum=1)(text) if text else None


def _write_mode(text: str) -> WriteMode:
    return parse_member(text, WriteMode)


def _level(text: str) -> ConsistencyLevel:
    return parse_member(text, ConsistencyLevel)


def _log_level(text: str) -> str:
    return parse_word(text, ("debug", "info", "warning", "error"))


def _client_id(text: str) -> str:
    if not re.fullmatch(r"[!-~]{1,255}", text.strip()):
        raise ValueError("must be 1 to 255 ASCII characters without spaces")
    return text.strip()


def _key_name(text: str) -> str | None:
    if not re.fullmatch(r"[-._a-zA-Z0-9]{0,253}", text.strip()):  # the text may be the key itself, so it is not shown
        raise ConfigError("--encryption-key must be the name of a file in --encryption-keys-dir, such as 2027")
    return text.strip() or None


def _mechanism(text: str) -> str | None:
    return parse_word(text, MECHANISMS) if text else None


def _provider(text: str) -> str | None:
    return parse_word(text, ("aws", "google")) if text else None


def _checked_by(check: Callable[[str], object]) -> Callable[[str], str | None]:
    def parse(text: str) -> str | None:
        if text := text.strip():
            check(text)
        return text or None

    return parse


_port: Final = in_range(parse_integer, minimum=0, maximum=65535)


@dataclass(frozen=True, slots=True, kw_only=True)
class Config:
    """Configuration of one replica. The help text of each field describes it.

    None stands for the default that the help text names. The port 0 stands for any free port. The default port of
    `peer_address` is `peer_port`. During `drain_seconds`, load balancers notice that the replica is NotReady. This time
    is part of `stop_seconds`.
    """

    log: str = declare(
        None,
        complete_log_url,
        "the log: [kafka://]host:port[,host:port...]/topic, a file whose path has a dot or a slash, or memory:. The "
        "replica never creates a topic. Processes on one host can share a file, which is never compacted",
    )
    topic_id: str | None = declare(
        "",
        _text,
        "id of the topic; a topic with another id is not served. With it, the topic may have several partitions, "
        "and partition 0 is used (default: the id found at the start)",
    )
    first_offset: int = declare(
        "0",
        in_range(parse_integer, minimum=0),
        "offset at which the log is known to begin; if it begins later, the replica keeps its map and warns",
    )
    lost_revision: int = declare(
        "0",
        in_range(parse_integer, minimum=0, maximum=MAX_LOST_REVISION),
        "highest revision that clients may know from a lost log; the store skips it once",
    )
    encryption_keys_dir: Path | None = declare(
        "",
        _file,
        "folder with a file for each key of an encrypted log: 32 random bytes in base64 or hex. An empty log "
        "becomes encrypted, and a plain one is refused (default: the log is plain)",
    )
    encryption_key: str | None = declare("", _key_name, "name of the file whose key encrypts new records")
    owner: str = declare(
        "", str, "owner of the store, for example <cluster>/<namespace>/<name>; a topic of another owner is not written"
    )
    write_mode: WriteMode = declare(
        "Leaderless",
        _write_mode,
        "Leader: an elected replica writes; Leaderless: every replica writes; ReadOnly: no replica writes",
    )
    name: str = declare("", lambda text: text or socket.gethostname(), "name of this replica (default: the host name)")
    zone: str = declare(
        "",
        str,
        "zone of this replica; it reads from a broker with this broker.rack if Kafka allows it, and is preferred as "
        "the leader if such a broker leads the partition",
    )
    host: str | None = declare("", _text, "address to listen on (default: all addresses)")
    http_port: int = declare("8080", _port, "port for clients")
    etcd_port: int | None = declare(
        "",
        lambda text: _port(text) if text else None,
        "port of etcd's API, usually 2379. It needs the write mode Leader, and shares the data port's TLS files, "
        "access file, timeouts and limits (default: no such port)",
    )
    etcd_advertise_urls: tuple[str, ...] = declare(
        "", _urls, "URLs of the etcd port for the list of members, with commas (default: the replicas' addresses)"
    )
    etcd_progress_seconds: float = declare(
        "5",
        in_range(parse_seconds, minimum=0.01, maximum=3600),
        "interval of the progress notifications of a quiet watch on the etcd port",
    )
    max_txn_ops: int = declare(
        str(MAX_OPERATIONS),
        in_range(parse_integer, minimum=1),
        "limit of each list of comparisons or operations in a transaction of etcd's API",
    )
    etcd_user_management: bool = declare(
        "false", parse_boolean, "whether admins may add users and roles through etcd's API: true or false"
    )
    admin_port: int = declare("9090", _port, "port of /livez, /readyz, /metrics and /status")
    lease_seconds: float = declare(
        "3",
        in_range(parse_seconds, minimum=0.5, maximum=60),
        "duration of the leader's lease; with a longer one, a failover takes longer",
    )
    peer_port: int = declare("8081", in_range(parse_integer, minimum=1, maximum=65535), "port for other replicas")
    peer_address: str | None = declare(
        "", _peer_address, "host[:port] at which other replicas reach this one (default: the host's own address)"
    )
    peer_secret_file: Path | None = declare(
        "",
        _file,
        "file of the secret that all replicas share, with 16 or more random bytes; without it, the replica has no "
        "peers, but can lead",
    )
    start_from: Source = declare(
        "peer",
        lambda text: parse_member(text, Source),
        "peer: copy a running replica's state, or else a snapshot in the topic, if possible; log: always replay it",
    )
    log_snapshots: bool = declare(
        "true", parse_boolean, "whether the topic has snapshots for a start without peers: true or false"
    )
    tls_certificate_file: Path | None = declare(
        "", _file, "PEM file of the data port's certificate, with its chain (default: no TLS)"
    )
    tls_key_file: Path | None = declare("", _file, "PEM file of the data port's private key, without a passphrase")
    tls_client_ca_file: Path | None = declare(
        "", _file, "PEM file of the CAs that sign client certificates (default: clients are not asked for one)"
    )
    internal_tls_certificate_file: Path | None = declare(
        "", _file, "PEM file of the admin and peer ports' certificate, with its chain (default: no TLS)"
    )
    internal_tls_key_file: Path | None = declare(
        "", _file, "PEM file of the admin and peer ports' private key, without a passphrase"
    )
    internal_tls_ca_file: Path | None = declare(
        "", _file, "PEM file of the CAs that sign the certificates of the other replicas"
    )
    internal_tls_name: str | None = declare(
        "",
        _text,
        "DNS name that the certificates of the other replicas must have. Clients that ask for it get the internal "
        "certificate, if the data port's certificate lacks the name",
    )
    access_file: Path | None = declare(
        "",
        _file,
        "JSON file of users, rules and limits; without it, everyone may read, write and monitor until etcd's "
        "AuthEnable, and admin commands are refused",
    )
    console: bool = declare("true", parse_boolean, "whether the data port serves the console at /ui/: true or false")
    await_restore: bool = declare(
        "false", parse_boolean, "whether a new store refuses its clients until a backup is restored: true or false"
    )
    moving_in: bool = declare(
        "false", parse_boolean, "whether /readyz fails until the awaited restore is finished: true or false"
    )
    default_consistency: ConsistencyLevel = declare("eventual", _level, "consistency level of a read that sets none")
    default_max_lag_seconds: float = declare(
        "1",
        in_range(parse_seconds, minimum=0, maximum=3600),
        "greatest lag that a bounded read accepts if it sets none",
    )
    read_timeout_seconds: float = declare(
        "1", in_range(parse_seconds, minimum=0.001, maximum=60), "longest time that a read of the HTTP API waits"
    )
    write_timeout_seconds: float = declare(
        "5", in_range(parse_seconds, minimum=0.1, maximum=60), "longest time that a write waits"
    )
    max_bytes: int | None = declare(
        "", _size, "size limit of the store (default: half of the memory that the replica can use)"
    )
    history_bytes: int | None = declare(
        "",
        _size,
        "size limit of the history for watches and past reads (default: up to a quarter of the memory, and 256 MiB)",
    )
    record_users: bool = declare("true", parse_boolean, "whether each change names its user in the log: true or false")
    idempotency_seconds: float | None = declare(
        "",
        lambda text: in_range(parse_seconds, minimum=600)(text) if text else None,
        "longest time for which an Idempotency-Key is remembered (default: the topic's min.compaction.lag.ms)",
    )
    value_limit_bytes: int = declare(
        "1048576",
        in_range(parse_size, minimum=1, maximum=64 << 20),
        "size limit of a value; a request of etcd's API may have 1.5 times this size",
    )
    shed_at_lag_seconds: float = declare(
        "30",
        in_range(parse_seconds, minimum=0, maximum=3600),
        "limit of the map's lag; some reads are refused before the lag reaches it; 0: no limit",
    )
    max_connections: int = declare(
        "10000", in_range(parse_integer, minimum=1), "limit of open connections on the ports for clients"
    )
    drain_seconds: float = declare(
        "5", in_range(parse_seconds, minimum=0, maximum=600), "time from NotReady until new connections are refused"
    )
    stop_seconds: float = declare(
        "20", in_range(parse_seconds, minimum=0, maximum=3600), "limit of the duration of a graceful stop"
    )
    log_level: str = declare("info", _log_level, "level of the program's own log: debug, info, warning or error")
    kafka_client_id: str | None = declare(
        "",
        lambda text: _client_id(text) if text else None,
        f"client id at Kafka; clients with one id share its quota (default: client.id, or {DEFAULT_CLIENT_ID})",
    )
    kafka_declared_config: Mapping[str, str] = declare(
        "", parse_declared, "confirmed values of topic settings that Kafka does not report: name=value[,name=value...]"
    )
    kafka_client_properties_file: Path | None = declare(
        "", _file, "client.properties of Java or librdkafka, instead of the options of TLS, SASL and OAuth"
    )
    kafka_tls: bool = declare("false", parse_boolean, "whether to use TLS for connections to Kafka: true or false")
    kafka_ca_file: Path | None = declare(
        "", _file, "PEM file of the authorities that sign the brokers' certificates (default: the system's)"
    )
    kafka_certificate_file: Path | None = declare(
        "", _file, "PEM file of the client certificate for Kafka, with its chain"
    )
    kafka_key_file: Path | None = declare(
        "", _file, "PEM file of the client certificate's private key, without a passphrase"
    )
    kafka_sasl_mechanism: str | None = declare(
        "", _mechanism, "SASL mechanism of the login to Kafka: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER"
    )
    kafka_sasl_username: str | None = declare("", _text, "user name or OAuth client id of the login to Kafka")
    kafka_sasl_password_file: Path | None = declare(
        "", _file, "file of the password or OAuth client secret of the login to Kafka"
    )
    kafka_oauth_token_url: str | None = declare("", _https_url, "https URL of the token endpoint for OAUTHBEARER")
    kafka_oauth_scope: str | None = declare("", _text, "scope of the access tokens")
    kafka_oauth_audience: str | None = declare("", _text, "audience of the access tokens, if the endpoint needs it")
    kafka_oauth_ca_file: Path | None = declare(
        "", _file, "PEM file of the token endpoint's CAs; the system's CAs unless given"
    )
    kafka_oauth_client_assertion_file: Path | None = declare(
        "", _file, "file of a JWT that replaces the OAuth client secret; it may change"
    )
    kafka_token_file: Path | None = declare(
        "",
        _file,
        "file of a token for OAUTHBEARER, which goes to the brokers or is exchanged at a cloud; it may change",
    )
    kafka_sasl_extensions: tuple[tuple[str, str], ...] = declare(
        "", parse_extensions, "SASL extensions for OAUTHBEARER: name=value[,name=value...]"
    )
    kafka_sasl_provider: str | None = declare(
        "", _provider, "cloud that issues the tokens for OAUTHBEARER: aws or google; each option of a cloud implies it"
    )
    kafka_aws_region: str | None = declare(
        "", _checked_by(AwsIam), "region of the MSK cluster (default: from the brokers' host names, or AWS_REGION)"
    )
    kafka_aws_role_arn: str | None = declare(
        "",
        _checked_by(lambda text: AwsIam(role_arn=text)),
        "IAM role to assume, with the token file or else with AWS's default credentials",
    )
    kafka_google_workload_identity_provider: str | None = declare(
        "", _checked_by(Google), "resource name of the provider that exchanges the token file for a Google token"
    )
    kafka_google_service_account_email: str | None = declare(
        "", _checked_by(lambda text: Google(service_account_email=text)), "Google service account to impersonate"
    )
    kafka_ambient_identity: bool = declare(
        "true", parse_boolean, "whether the login may use the default credentials of AWS or Google: true or false"
    )

    explicit_fields: frozenset[str] = field(default=frozenset(), compare=False)
    """The fields that a flag or a variable has set."""

    def _choose_cloud(self) -> AwsIam | Google | None:
        aws = AwsIam(self.kafka_aws_region, self.kafka_aws_role_arn)
        google = Google(self.kafka_google_workload_identity_provider, self.kafka_google_service_account_email)
        uses_aws = self.kafka_sasl_provider == "aws" or aws != AwsIam()
        uses_google = self.kafka_sasl_provider == "google" or google != Google()
        if uses_aws and uses_google:
            raise ConfigError("the login to Kafka has settings of both AWS and Google; remove those of one cloud")
        if uses_aws:
            return aws
        return google if uses_google else None

    @property
    def kafka_security(self) -> KafkaSecurity:
        """The `kafka_` settings in the form that the log needs."""
        url, assertion_file = self.kafka_oauth_token_url, self.kafka_oauth_client_assertion_file
        if assertion_file and not url:
            raise ConfigError("--kafka-oauth-client-assertion-file needs --kafka-oauth-token-url")
        scope, audience = self.kafka_oauth_scope, self.kafka_oauth_audience
        if audience and not url:
            raise ConfigError("--kafka-oauth-audience needs --kafka-oauth-token-url")
        endpoint = TokenEndpoint(url, scope, self.kafka_oauth_ca_file, assertion_file, audience) if url else None
        return KafkaSecurity(
            tls=self.kafka_tls,
            ca_file=self.kafka_ca_file,
            certificate_file=self.kafka_certificate_file,
            key_file=self.kafka_key_file,
            sasl_mechanism=self.kafka_sasl_mechanism,
            sasl_username=self.kafka_sasl_username,
            sasl_password_file=self.kafka_sasl_password_file,
            token_endpoint=endpoint,
            cloud=self._choose_cloud(),
            token_file=self.kafka_token_file,
            sasl_extensions=self.kafka_sasl_extensions,
            allows_ambient=self.kafka_ambient_identity,
            properties_file=self.kafka_client_properties_file,
        )


SETTINGS: Final = list_settings(Config, prefix=PREFIX)


def _describe_problem(problem: Problem) -> str:
    name = f"{problem.setting.flag} (or {problem.setting.variable})"
    if problem.error is None:
        return f"{name} is missing: {problem.setting.help}"
    if isinstance(problem.error, ConfigError):
        return str(problem.error)
    return f"{name} is {problem.text!r}: {problem.error}"


def _find_incomplete_groups(values: Mapping[str, Any]) -> Iterator[str]:
    """Yield a problem for each port or log with only some of its keys' settings. It must not stay plain."""
    for prefix in ("tls_", "internal_tls_", "encryption_"):
        group = [setting for setting in SETTINGS if setting.field.startswith(prefix)]
        given = [setting.flag for setting in group if values.get(setting.field)]
        missing = [setting.flag for setting in group if setting.flag not in (*given, "--tls-client-ca-file")]
        if given and missing:
            yield f"{given[0]} also needs {' and '.join(missing)}"


def _find_etcd_problems(values: Mapping[str, Any]) -> Iterator[str]:
    """Yield the settings that contradict `--etcd-port`."""
    port = values.get("etcd_port")
    if port is None:
        return
    if values.get("write_mode", WriteMode.LEADER) is not WriteMode.LEADER:
        yield "--etcd-port needs --write-mode Leader, because etcd's API has transactions and leases"
    has_peers = values.get("peer_secret_file") is not None
    for other in ("http", "admin", "peer") if has_peers else ("http", "admin"):
        if port and port == values.get(f"{other}_port"):
            yield f"--etcd-port and --{other}-port are both {port}; give each a port of its own"


def _find_second_logins(values: Mapping[str, Any]) -> Iterator[str]:
    """Yield a problem if settings of the login to Kafka stand beside the file that replaces them."""
    replaced = r"kafka_(tls|ca_file|certificate_file|key_file|sasl_.*|oauth_.*)"
    flags = [each.flag for each in SETTINGS if re.fullmatch(replaced, each.field) and values.get(each.field)]
    if flags and (file := values.get("kafka_client_properties_file")):
        yield f"{file} has the whole login to Kafka; remove {', '.join(flags)}, also as variables"


def find_unknown_variables(environment: Mapping[str, str]) -> list[str]:
    """Return the variables that look like settings of a replica, but are none.

    They are not errors, because a newer operator may set variables that this version does not know yet.
    """
    return list_unknown_variables(SETTINGS, environment, prefix=PREFIX)


def refuse_content_for_file(arguments: Sequence[str]) -> None:
    """Raise `ConfigError` for `--kafka-sasl-password SECRET`, which argparse takes as short for `...-password-file`.

    Otherwise the error about the missing file would print the secret.
    """
    for word, next_word in itertools.pairwise([*arguments, ""]):
        option, has_value, value = word.partition("=")
        flags = [setting.flag for setting in SETTINGS if setting.flag.startswith(option)]
        is_short = len(flags) == 1 and flags[0].endswith("-file") and len(option) <= len(flags[0]) - len("-file")
        if is_short and not os.path.exists(value if has_value else next_word):  # noqa: PTH110 # `Path` can raise
            raise ConfigError(f"{option} is no option; put the value into a file, and name the file with {flags[0]}")


def parse_config(arguments: Sequence[str], environment: Mapping[str, str]) -> Config:
    """Return the configuration from the command line and the environment.

    Raises:
        ConfigError: settings are missing or invalid. The text has one line per error.
        SystemExit: an option is unknown, or the arguments ask for help.
    """
    parser = argparse.ArgumentParser(
        prog="sharedlogkv-replica",
        description="A stateless replica of a key-value store on a shared log. "
        "`%(prog)s check-kafka --help` describes the command that checks a Kafka before the first store.",
        epilog=f"Every option can be set in the environment as {PREFIX}<NAME>; the option wins. "
        "Durations may have units (500ms, 1h30m), and so may sizes (64MB, 1Gi). "
        "Invalid settings end the replica with status 2. An unknown variable is a warning.",
    )
    add_version_option(parser, f"{parser.prog} {__version__}")
    for setting in SETTINGS:
        shown = "" if setting.default in (None, "") else f" (default: {setting.default})"
        parser.add_argument(setting.flag, dest=setting.field, help=setting.help + shown)
    refuse_content_for_file(arguments)
    given = vars(parser.parse_args(arguments))

    values, unusable = parse_settings(SETTINGS, given, environment, refusals=(ValueError, ConfigError))
    problems = list(map(_describe_problem, unusable))
    if (values.get("write_mode"), values.get("default_consistency")) == (
        WriteMode.READ_ONLY,
        ConsistencyLevel.LINEARIZABLE,
    ):
        problems.append("--default-consistency can't be linearizable with --write-mode ReadOnly: it may have to append")
    problems.extend(_find_incomplete_groups(values))
    problems.extend(_find_etcd_problems(values))
    problems.extend(_find_second_logins(values))
    if problems:
        raise ConfigError("\n".join(problems))
    explicit_fields = frozenset(setting.field for setting in SETTINGS if setting.find_text(given, environment))
    config = Config(**values, explicit_fields=explicit_fields)
    if contradictions := list(config.kafka_security.contradictions()):
        raise ConfigError("\n".join(contradictions))
    return config
