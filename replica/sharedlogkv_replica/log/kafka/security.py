"""TLS and SASL for connections to Kafka. The certificates, the key and the password come from files.

The files are mounted from a Secret, and change when the Secret is rotated. So they are read for each new connection.
A connection that works stays: Kafka may not know the new password yet, and reads should not stop to find out.
"""

import asyncio
import os
import ssl
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Final

from sharedlogkv.inputs.files import UnusableFile, read_file
from sharedlogkv.inputs.saved import parse_certificates, parse_password, parse_private_key, parse_token
from sharedlogkv.kafka.access_token import parse_issued_token
from sharedlogkv.kafka.ambient import AmbientCredentials
from sharedlogkv.kafka.cluster.credentials import Credentials
from sharedlogkv.kafka.errors import NoIdentity
from sharedlogkv.kafka.login import (
    DEFAULT_CLIENT_ID,
    OAUTHBEARER,
    AwsIam,
    ClientSecret,
    Google,
    IdentityToken,
    Login,
    OAuthBearer,
    OAuthClient,
    Password,
    Tls,
    TokenOrigin,
    find_aws_region,
    needs_ambient_credentials,
)
from sharedlogkv.kafka.replaced_cas import read_with_replaced
from sharedlogkv.kafka.tokens import TokenSource, create_token_source
from sharedlogkv.kafka.trust import load_context
from sharedlogkv_replica.errors import ConfigError

if TYPE_CHECKING:
    from sharedlogkv.kafka.properties import ClientProperties


@dataclass(frozen=True, slots=True)
class TokenEndpoint:
    """An OAuth token endpoint.

    Attributes:
        url: its https URL.
        scope: the scope to ask for.
        ca_file: PEM file of its CAs. None uses the authorities of the system.
        assertion_file: file of a client assertion, which replaces the client secret.
        audience: the audience to ask for.
    """

    url: str
    scope: str | None = None
    ca_file: Path | None = None
    assertion_file: Path | None = None
    audience: str | None = None


@dataclass(frozen=True)
class KafkaSecurity:
    """The configured security of connections. The default is a plain connection.

    Attributes:
        tls: encrypt connections, and verify the broker's certificate with its host name.
        ca_file: PEM file of the authorities that sign brokers' certificates. None uses the authorities of the system.
        certificate_file: PEM file of our own certificate with its chain. None sends no certificate.
        key_file: PEM file of the certificate's private key, without a passphrase.
        sasl_mechanism: one of `login.MECHANISMS`. None connects without SASL.
        sasl_username: SASL user name, or the OAuth client id.
        sasl_password_file: file of the password, or of the OAuth client secret.
        token_endpoint: the OAuth endpoint that issues the access tokens.
        cloud: the cloud that issues the access tokens.
        token_file: file of the token that `cloud` exchanges. Without a cloud, this token goes to the brokers.
        sasl_extensions: names and values that are sent with each access token.
        allows_ambient: whether the login may use the process's default credentials of AWS or Google.
        properties_file: a `client.properties` with the whole login. `cloud` and `token_file` may add the identity
            and the region that its login to a cloud needs. The other attributes of a login are not used.
        bootstrap_servers: addresses of the brokers; see `for_brokers`.
    """

    tls: bool = False
    ca_file: Path | None = None
    certificate_file: Path | None = None
    key_file: Path | None = None
    sasl_mechanism: str | None = None
    sasl_username: str | None = None
    sasl_password_file: Path | None = None
    token_endpoint: TokenEndpoint | None = None
    cloud: AwsIam | Google | None = None
    token_file: Path | None = None
    sasl_extensions: tuple[tuple[str, str], ...] = ()
    allows_ambient: bool = True
    properties_file: Path | None = None
    bootstrap_servers: str = field(default="", compare=False)

    def contradictions(self) -> Iterator[str]:
        """Yield a message for each contradiction in the configuration. `for_brokers` checks a properties file."""
        if self.properties_file is not None:
            return
        if not self.tls and (self.ca_file or self.certificate_file or self.key_file):
            yield "files of certificates are given, and TLS is not switched on"
        if (self.certificate_file is None) != (self.key_file is None):
            yield "a client certificate and its key are only of use together"
        if self.sasl_mechanism in ("PLAIN", OAUTHBEARER) and not self.tls:
            yield f"SASL {self.sasl_mechanism} without TLS would show the credentials to everybody on the way"
        if self.sasl_mechanism == OAUTHBEARER:
            yield from self._find_token_contradictions()
        elif self.token_endpoint or self.cloud or self.token_file or self.sasl_extensions:
            yield "the settings of access tokens and SASL extensions need --kafka-sasl-mechanism OAUTHBEARER"
        elif len({part is None for part in (self.sasl_mechanism, self.sasl_username, self.sasl_password_file)}) > 1:
            yield "SASL takes a mechanism, a user name and the file of a password"

    def _find_token_contradictions(self) -> Iterator[str]:
        endpoint, cloud, has_file = self.token_endpoint, self.cloud, self.token_file is not None
        if (endpoint is None) == (cloud is None and not has_file):
            yield (
                "SASL OAUTHBEARER needs exactly one source of tokens: "
                "--kafka-oauth-token-url, --kafka-sasl-provider or --kafka-token-file"
            )
        elif endpoint is not None:
            if not endpoint.url.startswith("https://"):
                yield "the URL of the token endpoint must begin with https://"
            has_secret = self.sasl_password_file is not None
            if has_secret == (endpoint.assertion_file is not None) or (has_secret and self.sasl_username is None):
                yield (
                    "a token endpoint takes either --kafka-sasl-username with --kafka-sasl-password-file, "
                    "or --kafka-oauth-client-assertion-file"
                )
        elif self.sasl_username or self.sasl_password_file:
            yield "with SASL OAUTHBEARER, a user name and a password are only of use for --kafka-oauth-token-url"
        elif cloud is not None:
            yield from self._find_cloud_contradictions(cloud)

    def _find_cloud_contradictions(self, cloud: AwsIam | Google) -> Iterator[str]:
        has_file = self.token_file is not None
        if isinstance(cloud, Google) and has_file != (cloud.workload_identity_provider is not None):
            yield "--kafka-google-workload-identity-provider and --kafka-token-file are only of use together"
        elif isinstance(cloud, AwsIam) and has_file and cloud.role_arn is None:
            yield "with AWS, --kafka-token-file needs --kafka-aws-role-arn"
        elif not self.allows_ambient and needs_ambient_credentials(cloud, has_identity_token=has_file):
            yield "with --kafka-ambient-identity false, the login to a cloud needs --kafka-token-file"

    def for_brokers(self, bootstrap_servers: str, protocols: Iterable[str]) -> "KafkaSecurity":
        """Return the security of connections to these brokers. `protocols` are their prefixes, such as `SASL_SSL`.

        Raises:
            ConfigError: the brokers need a setting that is missing, or the properties file can't be used.
        """
        if self.properties_file is None:
            cloud = self.cloud
            for protocol in protocols:
                if protocol.endswith("SSL") and not self.tls:
                    raise ConfigError(f"the broker's prefix {protocol}:// needs --kafka-tls true")
                if protocol.startswith("SASL") and self.sasl_mechanism is None:
                    raise ConfigError(f"the broker's prefix {protocol}:// needs --kafka-sasl-mechanism")
        else:
            cloud = self._check_properties(protocols)
        security = replace(self, bootstrap_servers=bootstrap_servers)
        if isinstance(cloud, AwsIam) and not (cloud.region or find_aws_region(bootstrap_servers)):
            return replace(security, cloud=_add_default_region(cloud))
        return security

    def _check_properties(self, protocols: Iterable[str]) -> AwsIam | Google | None:
        """Return the cloud of the properties' login. Raise `ConfigError` if the login does not fit the settings."""
        try:
            login = self.read()
        except UnusableFile as error:
            raise ConfigError(str(error)) from error
        for protocol in protocols:
            if (protocol.endswith("SSL") and not login.tls) or (protocol.startswith("SASL") and not login.sasl):
                raise ConfigError(
                    f"the broker has the prefix {protocol}://, but {self.properties_file} does not say so"
                )
        cloud = _find_cloud(login)
        if (self.cloud and type(self.cloud) is not type(cloud)) or (self.token_file and not cloud):
            raise ConfigError(
                f"the options of a cloud and --kafka-token-file need a login to that cloud in {self.properties_file}"
            )
        if cloud and (contradiction := next(self._find_cloud_contradictions(cloud), None)):
            raise ConfigError(contradiction)
        return cloud

    @cached_property
    def tokens(self) -> TokenSource:
        """The access token that all clients share. Each renewal reads the files. Only OAUTHBEARER asks for it."""
        file = self.token_file or (self.token_endpoint.assertion_file if self.token_endpoint else None)
        return create_token_source(
            self._read_current_origin,
            bootstrap_servers=self.bootstrap_servers,
            read_identity_token=None if file is None else lambda: _read_token(file),
            ambient=AmbientCredentials() if self.allows_ambient else None,
        )

    def _read_current_origin(self) -> TokenOrigin:
        sasl = self.read().sasl
        if not isinstance(sasl, OAuthBearer):
            raise NoIdentity("the login no longer uses access tokens")
        return sasl.origin

    def read(self) -> Login:
        """Return the login with the current contents of the files.

        Call it outside the event loop: loading a bundle of CAs takes tens of milliseconds.

        Raises:
            UnusableFile: a file can't be read, or its content is not valid.
        """
        properties = self.read_properties()
        login = self._add_cloud(properties.login) if properties else Login(self._read_tls(), self._read_sasl())
        self._build_context(login)  # It finds the faults that only OpenSSL can see.
        return login

    def read_properties(self) -> "ClientProperties | None":
        """Return the current meaning of the properties file; None without one. Raise `UnusableFile` as `read` does."""
        if self.properties_file is None:
            return None
        from sharedlogkv.kafka.properties import disk  # noqa: PLC0415 # other replicas start sooner without it

        return disk.read_client_properties(self.properties_file)

    def _add_cloud(self, login: Login) -> Login:
        """Return the login of the properties with the settings of `cloud`, which win."""
        match login.sasl, self.cloud:
            case OAuthBearer(AwsIam() as named) as sasl, AwsIam(region=region, role_arn=role):
                origin: TokenOrigin = replace(named, region=region, role_arn=role or named.role_arn)
            case OAuthBearer(Google()) as sasl, Google() as google:
                origin = google
            case _:
                return login
        return Login(login.tls, replace(sasl, origin=origin))

    def _read_tls(self) -> Tls | None:
        if not self.tls:
            return None
        key = None if self.key_file is None else read_file(self.key_file).parse(parse_private_key)
        ca = None if self.ca_file is None else read_with_replaced(self.ca_file).parse(parse_certificates)
        return Tls(ca, _read_certificates(self.certificate_file), key)

    def _read_sasl(self) -> Password | OAuthBearer | None:
        if self.sasl_mechanism is None:
            return None
        password = "" if self.sasl_password_file is None else read_file(self.sasl_password_file).parse(parse_password)
        if self.sasl_mechanism != OAUTHBEARER:
            return Password(self.sasl_mechanism, self.sasl_username or "", password)
        origin: TokenOrigin = self.cloud or IdentityToken()
        if endpoint := self.token_endpoint:
            credential = IdentityToken() if endpoint.assertion_file else ClientSecret(password)
            ca = _read_certificates(endpoint.ca_file)
            origin = OAuthClient(endpoint.url, self.sasl_username, credential, endpoint.scope, ca, endpoint.audience)
        return OAuthBearer(origin, self.sasl_extensions)

    def _build_context(self, login: Login) -> ssl.SSLContext | None:
        """Return the TLS context for connections to brokers, or None without TLS."""
        if (tls := login.tls) is None:
            return None
        files = self.ca_file, self.certificate_file, self.key_file
        return load_context(tls, *(None if file is None else str(file) for file in files))

    async def read_credentials(self) -> Credentials:
        """Return the credentials for a new connection, from the current contents of the files.

        Raises:
            UnusableFile: see `read`.
            NoToken: there is no access token.
        """
        if self == PLAINTEXT:
            return Credentials()
        login = await asyncio.to_thread(self.read)
        token = await self.tokens.get() if isinstance(login.sasl, OAuthBearer) else ""
        return Credentials(login, self._build_context(login), token)


PLAINTEXT: Final = KafkaSecurity()


def choose_client_id(given: str | None, properties: "ClientProperties | None") -> str:
    """Return the given client id, or else the id in the properties, or else the default."""
    return given or (properties.client_id if properties else None) or DEFAULT_CLIENT_ID


def _find_cloud(login: Login) -> AwsIam | Google | None:
    origin = login.sasl.origin if isinstance(login.sasl, OAuthBearer) else None
    return origin if isinstance(origin, AwsIam | Google) else None


def _add_default_region(login: AwsIam) -> AwsIam:
    """Return the login with the region of AWS's usual variables, as MSK's own client does for custom host names."""
    with suppress(ValueError):
        if region := os.getenv("AWS_REGION") or os.getenv("AWS_DEFAULT_REGION"):
            return replace(login, region=region)
    raise ConfigError("the brokers' host names and AWS_REGION name no AWS region; give it with --kafka-aws-region")


def _read_certificates(path: Path | None) -> str | None:
    return None if path is None else read_file(path).parse(parse_certificates)


def _read_token(path: Path) -> str:
    """Return the token of a file. An error has the name of the file."""
    try:
        return parse_issued_token(read_file(path).parse(parse_token)).text
    except NoIdentity as error:
        raise NoIdentity(f"{path}: {error}") from None
