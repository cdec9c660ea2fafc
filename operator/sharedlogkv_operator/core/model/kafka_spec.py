"""`spec.kafka`: the brokers, and the login with its references to Secrets.

`core.children.kafka_settings` passes it to the replicas, and `core.model.kafka_login` to the operator's own client.
"""

from collections.abc import Mapping
from typing import Annotated

import msgspec

from sharedlogkv.inputs.addresses import parse_brokers
from sharedlogkv.inputs.typed import parse_word
from sharedlogkv.kafka.login import AWS_AUDIENCE, MECHANISMS, find_google_audience
from sharedlogkv_operator.core.json_fields import ApiStruct
from sharedlogkv_operator.core.model.spec_forms import HttpsUrl, parsed_by

CA, CERTIFICATE, KEY, PASSWORD, OAUTH_CA = "ca.crt", "client.crt", "client.key", "password", "oauth-ca.crt"
"""The names of the mounted files."""


class SecretName(ApiStruct, frozen=True):
    """A Secret in the resource's namespace."""

    name: str


class SecretKey(ApiStruct, frozen=True):
    """One entry of a Secret in the resource's namespace."""

    name: str
    key: str

    def __str__(self) -> str:
        return f"the entry {self.key} of the Secret {self.name}"


class ClientCertificate(ApiStruct, frozen=True):
    """A Secret, and the names of its entries with a client certificate and a private key."""

    name: str
    certificate: str
    private_key: str


class Tls(ApiStruct, frozen=True):
    """`spec.kafka.tls`."""

    ca_secret_ref: SecretKey | None = None
    client_certificate_secret_ref: ClientCertificate | None = None
    trust_replaced_cas: bool = msgspec.field(default=False, name="trustReplacedCAs")


class TokenAudience(ApiStruct, frozen=True):
    """`spec.kafka.sasl.serviceAccountToken` and `spec.kafka.sasl.oauth.clientAssertion`."""

    audience: str


class AwsIam(ApiStruct, frozen=True):
    """`spec.kafka.sasl.awsIam`."""

    role_arn: str
    region: str | None = None


class Google(ApiStruct, frozen=True):
    """`spec.kafka.sasl.google`."""

    workload_identity_provider: str
    service_account_email: str

    @property
    def audience(self) -> str:
        """The audience that Google's token service expects."""
        return find_google_audience(self.workload_identity_provider)


class PropertiesFile(ApiStruct, frozen=True):
    """`spec.kafka.clientPropertiesSecretRef`."""

    name: str
    key: str = "client.properties"


class OAuth(ApiStruct, frozen=True):
    """`spec.kafka.sasl.oauth`."""

    token_url: HttpsUrl
    scope: str | None = None
    ca_secret_ref: SecretKey | None = None
    client_assertion: TokenAudience | None = None
    audience: str | None = None


class Sasl(ApiStruct, frozen=True):
    """`spec.kafka.sasl`."""

    mechanism: Annotated[str, parsed_by(lambda text: parse_word(text, MECHANISMS))]
    username: str | None = None
    password_secret_ref: SecretKey | None = None
    oauth: OAuth | None = None
    aws_iam: AwsIam | None = None
    google: Google | None = None
    service_account_token: TokenAudience | None = None
    extensions: Mapping[str, str] = {}


class KafkaSpec(ApiStruct, frozen=True):
    """`spec.kafka`."""

    bootstrap_servers: Annotated[str, parsed_by(lambda text: ",".join(map(str, parse_brokers(text))))]
    tls: Tls | None = None
    sasl: Sasl | None = None
    client_properties_secret_ref: PropertiesFile | None = None

    @property
    def files(self) -> Mapping[str, SecretKey]:
        """The Secret entry for each mounted file, by file name."""
        files = {}
        if self.tls and self.tls.ca_secret_ref:
            files[CA] = self.tls.ca_secret_ref
        if self.tls and (client := self.tls.client_certificate_secret_ref):
            files[CERTIFICATE] = SecretKey(client.name, client.certificate)
            files[KEY] = SecretKey(client.name, client.private_key)
        if self.sasl and self.sasl.password_secret_ref:
            files[PASSWORD] = self.sasl.password_secret_ref
        if self.sasl and self.sasl.oauth and self.sasl.oauth.ca_secret_ref:
            files[OAUTH_CA] = self.sasl.oauth.ca_secret_ref
        return files

    @property
    def replaced_cas_secret(self) -> str | None:
        """The name of the Secret in which replaced CAs are trusted too; see `sharedlogkv.kafka.replaced_cas`."""
        tls = self.tls
        return tls.ca_secret_ref.name if tls and tls.trust_replaced_cas and tls.ca_secret_ref else None

    @property
    def secret_names(self) -> frozenset[str]:
        """The names of the referenced Secrets."""
        sources = (*self.files.values(), self.client_properties_secret_ref)
        return frozenset(source.name for source in sources if source is not None)

    @property
    def audience(self) -> str | None:
        """The audience of the service account's token; None if the login needs no such token."""
        if (sasl := self.sasl) is None:
            return None
        if sasl.aws_iam:
            return AWS_AUDIENCE
        source = sasl.google or sasl.service_account_token or (sasl.oauth.client_assertion if sasl.oauth else None)
        return source.audience if source else None
