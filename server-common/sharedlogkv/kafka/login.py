"""The values that describe a login to Kafka. They hold the contents of files and Secrets, and never a path.

Two logins are equal only if their secrets are equal too. No repr shows a secret. A constructor raises `ValueError` for
a value that can't work. `tokens` gets the access tokens, and `librdkafka` configures clients.
"""

import enum
import re
from dataclasses import dataclass, field
from typing import ClassVar, Final

from sharedlogkv.network.aws_domains import build_domain_pattern

DEFAULT_CLIENT_ID: Final = "sharedlogkv"
"""Quotas and the brokers' logs name a client by its id."""

PASSWORD_MECHANISMS: Final = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")
OAUTHBEARER: Final = "OAUTHBEARER"
MECHANISMS: Final = (*PASSWORD_MECHANISMS, OAUTHBEARER)
AWS_AUDIENCE: Final = "sts.amazonaws.com"
ASSERTION_ALGORITHMS: Final = ("RS256", "ES256")

_AWS_REGION: Final = r"[a-z]{2,4}(?:-[a-z]+)+-[0-9]+"
_GOOGLE_PROVIDER: Final = (
    r"//iam\.googleapis\.com/projects/[0-9]+/locations/[-a-z0-9]+/workloadIdentityPools/[-a-z0-9]+/providers/[-a-z0-9]+"
    r"|identitynamespace:[-.a-z0-9]+:https://[-./:\w]+"
)


@dataclass(frozen=True, slots=True)
class Tls:
    """TLS that verifies the broker's certificate and host name. All texts are PEM.

    Attributes:
        ca: the authorities that sign brokers' certificates. None trusts the authorities of the system.
        certificate: the client's certificate with its chain. None sends no certificate.
        key: the certificate's private key, without a passphrase.
    """

    ca: str | None = field(default=None, repr=False)
    certificate: str | None = field(default=None, repr=False)
    key: str | None = field(default=None, repr=False)


@dataclass(frozen=True, slots=True)
class Password:
    """SASL with one of `PASSWORD_MECHANISMS`."""

    mechanism: str
    username: str
    password: str = field(repr=False)


@dataclass(frozen=True, slots=True)
class IdentityToken:
    """The token that proves the identity of the workload, such as a token of its Kubernetes service account.

    It changes often, so it is no part of the login. `tokens.create_token_source` gets a function that returns it.
    """


@dataclass(frozen=True, slots=True)
class GivenToken:
    """A token that comes with the login, for example from a file that `client.properties` names."""

    text: str = field(repr=False)


class Encoding(enum.Enum):
    """The form of the client id, the client secret and the scope in a token request."""

    URL = "URL-encoded"
    """RFC 6749, section 2.3.1."""

    NONE = "unchanged"
    """librdkafka, and the default of Kafka's Java client (KIP-1025)."""


@dataclass(frozen=True, slots=True)
class ClientSecret:
    """The password of an OAuth client. If the endpoint refuses the first of `encodings`, the next is tried."""

    text: str = field(repr=False)
    encodings: tuple[Encoding, ...] = (Encoding.URL,)


@dataclass(frozen=True, slots=True)
class SignedAssertion:
    """A client assertion that is signed anew for each request (RFC 7523, KIP-1258).

    Attributes:
        key: the private key as PEM, without a passphrase.
        algorithm: one of `ASSERTION_ALGORITHMS`.
        issuer: the claim `iss`. None means the client id.
        subject: the claim `sub`. None means the client id.
        audience: the claim `aud`. None means the URL of the token endpoint.
        key_id: the header `kid`.
        lifetime_seconds: the time until the claim `exp`.
        backdating_seconds: the time since the claim `nbf`.
        thumbprints: the headers `x5t` and `x5t#S256`, as pairs of a name and a value.
    """

    key: str = field(repr=False)
    algorithm: str = "RS256"
    issuer: str | None = None
    subject: str | None = None
    audience: str | None = None
    key_id: str | None = None
    lifetime_seconds: int = 300
    backdating_seconds: int = 60
    thumbprints: tuple[tuple[str, str], ...] = ()

    def __post_init__(self) -> None:
        if self.algorithm not in ASSERTION_ALGORITHMS:
            raise ValueError(f"the algorithm of a client assertion must be RS256 or ES256, not {self.algorithm!r}")


@dataclass(frozen=True, slots=True)
class OAuthClient:
    """Access tokens from the client credentials grant (RFC 6749, section 4.4).

    Attributes:
        token_url: the https URL of the token endpoint.
        client_id: may be None with an assertion, which names the client itself.
        credential: a secret, or else a client assertion (RFC 7523, section 2.2).
        scope: the scope to ask for.
        ca: the authorities of the token endpoint as PEM. None trusts the authorities of the system.
        audience: the audience to ask for. Auth0 needs it.
        sends_accept_header: False for an endpoint that refuses `Accept: application/json`.
        lifetime_limit_seconds: a token is renewed as if it ended after this time at the latest.
    """

    token_url: str
    client_id: str | None
    credential: ClientSecret | IdentityToken | GivenToken | SignedAssertion
    scope: str | None = None
    ca: str | None = field(default=None, repr=False)
    audience: str | None = None
    sends_accept_header: bool = True
    lifetime_limit_seconds: int | None = None


@dataclass(frozen=True, slots=True)
class AwsIam:
    """Tokens for Amazon MSK. With a role and an identity token, they need no ambient credentials.

    Attributes:
        region: the region of the cluster. None takes it from the brokers' host names.
        role_arn: the role to assume, with the identity token if there is one, and else with ambient credentials.
        session_name: the name of the role's session in AWS's audit log.
        profile: the profile of the ambient credentials.
        sts_region: the region in which the role is assumed, if it is not the default.
    """

    region: str | None = None
    role_arn: str | None = None
    session_name: str = "sharedlogkv"
    profile: str | None = None
    sts_region: str | None = None

    def __post_init__(self) -> None:
        _require(self.region, _AWS_REGION, "an AWS region, such as eu-west-1")
        _require(self.sts_region, f"{_AWS_REGION}|aws-global", "an AWS region, such as eu-west-1")
        role = r"arn:aws[-a-z]*:iam::[0-9]{12}:role/[!-~]+"
        _require(self.role_arn, role, "the ARN of a role, such as arn:aws:iam::123456789012:role/store")
        _require(self.session_name, r"[-\w+=,.@]{2,64}", "a session name of 2 to 64 letters, digits or _+=,.@-")


@dataclass(frozen=True, slots=True)
class Google:
    """Tokens for Google's Managed Service for Apache Kafka. Without a provider, they need ambient credentials.

    Attributes:
        workload_identity_provider: the provider that exchanges the identity token, by its full resource name. The
            beginning `//iam.googleapis.com/` may be left out.
        service_account_email: the service account to impersonate.
    """

    workload_identity_provider: str | None = None
    service_account_email: str | None = None

    def __post_init__(self) -> None:
        example = "projects/NUMBER/locations/global/workloadIdentityPools/POOL/providers/PROVIDER"
        _require(self.audience, _GOOGLE_PROVIDER, f"a workload identity provider, such as {example}")
        _require(self.service_account_email, r"[-.\w]+@[-.a-z0-9]+", "the email address of a service account")

    @property
    def audience(self) -> str | None:
        """The name of the provider in a token exchange."""
        provider = self.workload_identity_provider
        if provider is not None and provider.startswith("projects/"):
            return f"//iam.googleapis.com/{provider}"
        return provider and provider.removeprefix("https:")


TokenOrigin = AwsIam | Google | OAuthClient | IdentityToken | GivenToken
"""The origin of access tokens. An `IdentityToken` or a `GivenToken` goes to the brokers as it is."""


@dataclass(frozen=True, slots=True)
class OAuthBearer:
    """SASL with an access token (RFC 7628), and extensions as pairs of a name and a value (KIP-342)."""

    mechanism: ClassVar[str] = OAUTHBEARER

    origin: TokenOrigin
    extensions: tuple[tuple[str, str], ...] = ()

    def __post_init__(self) -> None:
        check_extensions(self.extensions)


@dataclass(frozen=True, slots=True)
class Login:
    """The security of connections to Kafka. The default is a plain connection."""

    tls: Tls | None = None
    sasl: Password | OAuthBearer | None = None

    @property
    def protocol(self) -> str:
        """Kafka's name for this combination of TLS and SASL."""
        return ("SASL_" if self.sasl else "") + ("SSL" if self.tls else "PLAINTEXT")

    def describe(self) -> str:
        """Return a phrase such as `SASL_SSL, as alice with PLAIN`."""
        match self.sasl:
            case None:
                return self.protocol
            case Password(username=user) | OAuthBearer(OAuthClient(client_id=str(user)) | AwsIam(role_arn=str(user))):
                return f"{self.protocol}, as {user} with {self.sasl.mechanism}"
            case _:
                return f"{self.protocol}, with {self.sasl.mechanism}"


def check_extensions(extensions: tuple[tuple[str, str], ...]) -> None:
    """Raise `ValueError` unless these are valid SASL extensions (RFC 7628, section 3.1)."""
    names = [name for name, _ in extensions]
    for name, value in extensions:
        if not re.fullmatch(r"[A-Za-z]+", name) or name == "auth":
            raise ValueError(f"{name!r} is no name of a SASL extension: use only letters, and not 'auth'")
        if not re.fullmatch(r"[ -~\t\r\n]+", value):
            raise ValueError(f"the SASL extension {name} needs a value of printable ASCII characters")
        if names.count(name) > 1:
            raise ValueError(f"the SASL extension {name} is given twice")


def parse_extensions(text: str) -> tuple[tuple[str, str], ...]:
    """Return the SASL extensions of `name=value,name=value`. A value may have commas, as in `pools=a,b`."""
    parts = re.split(r",(?=[^,]*=)", text.strip().removesuffix(",")) if text.strip() else []
    pairs = [part.partition("=") for part in parts]
    if not all(equals for _, equals, _ in pairs):
        raise ValueError("SASL extensions have the form name=value,name=value")
    extensions = tuple((name.strip(), value.strip()) for name, _, value in pairs)
    check_extensions(extensions)
    return extensions


def find_aws_region(bootstrap_servers: str) -> str | None:
    """Return the region in the host names of MSK's brokers, or None for other names."""
    host = rf"\.kafka(?:-[a-z]+)*\.({_AWS_REGION})\.(?:{build_domain_pattern()}|on\.aws|on\.amazonwebservices)\b"
    found = re.search(host, bootstrap_servers.lower())
    return found[1] if found else None


def find_google_audience(provider: str) -> str:
    """Return the audience that Google expects in an identity token: the pool on GKE, and otherwise the provider."""
    if provider.startswith("identitynamespace:"):
        return provider.split(":")[1]
    return f"//iam.googleapis.com/{provider[provider.find('projects/') :]}"


def needs_ambient_credentials(origin: TokenOrigin, *, has_identity_token: bool) -> bool:
    """Return whether the tokens depend on the credentials of the process: its variables, files or machine."""
    if isinstance(origin, AwsIam):
        return origin.role_arn is None or origin.profile is not None or not has_identity_token
    return isinstance(origin, Google) and origin.workload_identity_provider is None


def _require(value: str | None, pattern: str, wanted: str) -> None:
    if value is not None and not re.fullmatch(pattern, value, re.ASCII):
        raise ValueError(f"{value!r} is not {wanted}")
