"""Each login as a user configures it, with right credentials and with wrong ones."""

import secrets
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, pkcs12

from tests.support.certificates import create_authority, issue
from tests.support.log.cloud_tokens import EMAIL, PROVIDER, ROLE
from tests.support.log.login_broker import AWS_REGION, EXTENSIONS, SCRAM_PASSWORD, USER, AwsKey, Listener
from tests.support.log.login_site import LONG_LIFETIME_SECONDS, LoginSettings, LoginSite
from tests.support.log.token_server import CLIENT_ID, SCOPE, sign_token

STRANGER_ROLE: Final = f"{ROLE}-of-another-team"
_EXTENSIONS: Final = ",".join(f"{name}={value}" for name, value in EXTENSIONS.items())


@dataclass(frozen=True, slots=True)
class Case:
    """A kind of login.

    Attributes:
        configure: returns the settings. Its second argument asks for wrong credentials.
        refusal: matches the message about wrong credentials.
        outage: matches the cause in /status while the source of tokens is down; None if there is no such source.
    """

    configure: Callable[[LoginSite, bool], LoginSettings]
    refusal: str
    outage: str | None = None


def _invent_secret(site: LoginSite) -> str:
    return site.note_secret(secrets.token_hex(16))


def _with_token(site: LoginSite, listener: Listener, options: dict[str, object], **variables: str) -> LoginSettings:
    options = {"tls": "true", "ca-file": site.broker.ca_file, "sasl-mechanism": "OAUTHBEARER", **options}
    return LoginSettings(listener, [f"--kafka-{name}={value}" for name, value in options.items()], None, variables)


def _with_properties(site: LoginSite, listener: Listener, text: str, **variables: str) -> LoginSettings:
    file = site.write("client.properties", f"bootstrap.servers={site.broker.servers(listener)}{text}")
    return LoginSettings(listener, (), file, variables)


def _token_endpoint(site: LoginSite) -> dict[str, object]:
    endpoint = {"oauth-token-url": site.oauth.url, "oauth-ca-file": site.oauth.ca_file, "oauth-scope": SCOPE}
    return {**endpoint, "sasl-username": CLIENT_ID}


def _write_key_store(site: LoginSite, password: str, *, is_trusted: bool = True) -> str:
    client = issue(site.broker.authority if is_trusted else create_authority(), "store")
    site.note_secret(client.key_pem)
    encryption = BestAvailableEncryption(password.encode())
    store = pkcs12.serialize_key_and_certificates(b"store", client.key, client.parsed, None, encryption)
    return str(site.write("keystore.p12", store))


def _aws_keys(site: LoginSite, is_wrong: bool) -> LoginSettings:
    key_id, secret = f"AKIA{secrets.token_hex(8).upper()}", _invent_secret(site)
    site.cloud.aws_keys[key_id] = AwsKey("arn:aws:iam::123456789012:user/store", secret)
    keys = {"AWS_ACCESS_KEY_ID": key_id, "AWS_SECRET_ACCESS_KEY": _invent_secret(site) if is_wrong else secret}
    return _with_token(site, Listener.IAM, {"aws-region": AWS_REGION}, **keys)


def _aws_web_identity(site: LoginSite, is_wrong: bool) -> LoginSettings:
    role = STRANGER_ROLE if is_wrong else ROLE
    options = {"aws-region": AWS_REGION, "aws-role-arn": role, "token-file": site.identity_file}
    return _with_token(site, Listener.IAM, options)


def _google(site: LoginSite, is_wrong: bool) -> LoginSettings:
    options = {
        "google-workload-identity-provider": PROVIDER,
        "google-service-account-email": f"other-{EMAIL}" if is_wrong else EMAIL,
        "token-file": site.identity_file,
    }
    return _with_token(site, Listener.GOOGLE, options)


def _token_file(site: LoginSite, is_wrong: bool) -> LoginSettings:
    wrong = site.note_secret(sign_token(audience="another", lifetime_seconds=LONG_LIFETIME_SECONDS))
    file = site.write("token", wrong) if is_wrong else site.token_file
    return _with_token(site, Listener.SERVICE_ACCOUNT, {"token-file": file})


def _oauth_extensions(site: LoginSite, is_wrong: bool) -> LoginSettings:
    extensions = _EXTENSIONS.replace("lkc-1", "lkc-2") if is_wrong else _EXTENSIONS
    options = {"sasl-password-file": site.write("secret", site.oauth.secret), "sasl-extensions": extensions}
    return _with_token(site, Listener.EXTENSIONS, _token_endpoint(site) | options)


def _oauth_assertion(site: LoginSite, is_wrong: bool) -> LoginSettings:
    unsigned = f"{site.identity_file.read_text().rpartition('.')[0]}.{_invent_secret(site)}"
    file = site.write("assertion", unsigned) if is_wrong else site.identity_file
    return _with_token(site, Listener.OAUTH, _token_endpoint(site) | {"oauth-client-assertion-file": file})


def _java_msk(site: LoginSite, is_wrong: bool) -> LoginSettings:
    """MSK's own mechanism in the file, and the variables that EKS gives to a pod with a role."""
    text = f"""
        security.protocol=SASL_SSL
        sasl.mechanism=AWS_MSK_IAM
        sasl.jaas.config=software.amazon.msk.auth.iam.IAMLoginModule required;
        sasl.client.callback.handler.class=software.amazon.msk.auth.iam.IAMClientCallbackHandler
        ssl.truststore.type=PEM
        ssl.truststore.location={site.broker.ca_file}
    """
    role = {"AWS_ROLE_ARN": STRANGER_ROLE if is_wrong else ROLE, "AWS_WEB_IDENTITY_TOKEN_FILE": str(site.identity_file)}
    return _with_properties(site, Listener.IAM, text, AWS_REGION=AWS_REGION, **role)


def _java_pem(site: LoginSite, is_wrong: bool) -> LoginSettings:
    text = f"""
        security.protocol=SASL_SSL
        sasl.mechanism=SCRAM-SHA-512
        sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \\
            username="{USER}" password="{_invent_secret(site) if is_wrong else SCRAM_PASSWORD}";
        ssl.truststore.type=PEM
        ssl.truststore.location={site.broker.ca_file}
    """
    return _with_properties(site, Listener.PASSWORD, text)


def _java_pkcs12(site: LoginSite, is_wrong: bool) -> LoginSettings:
    password = _invent_secret(site)
    authority = pkcs12.PKCS12Certificate(site.broker.authority.parsed, b"ca")
    trust_store = pkcs12.serialize_java_truststore([authority], BestAvailableEncryption(password.encode()))
    text = f"""
        security.protocol=SSL
        ssl.truststore.type=PKCS12
        ssl.truststore.location={site.write("truststore.p12", trust_store)}
        ssl.truststore.password={password}
        ssl.keystore.type=PKCS12
        ssl.keystore.location={_write_key_store(site, password)}
        ssl.keystore.password={_invent_secret(site) if is_wrong else password}
    """
    return _with_properties(site, Listener.CERTIFICATE, text)


def _librdkafka_pem(site: LoginSite, is_wrong: bool) -> LoginSettings:
    text = f"""
        security.protocol=SASL_SSL
        ssl.ca.location={site.broker.ca_file}
        sasl.mechanisms=OAUTHBEARER
        sasl.oauthbearer.method=oidc
        sasl.oauthbearer.token.endpoint.url={site.oauth.url}
        sasl.oauthbearer.client.id={CLIENT_ID}
        sasl.oauthbearer.client.secret={_invent_secret(site) if is_wrong else site.oauth.secret}
        sasl.oauthbearer.scope={SCOPE}
        sasl.oauthbearer.extensions={_EXTENSIONS}
        https.ca.location={site.oauth.ca_file}
    """
    return _with_properties(site, Listener.EXTENSIONS, text)


def _librdkafka_pkcs12(site: LoginSite, is_wrong: bool) -> LoginSettings:
    password = _invent_secret(site)
    text = f"""
        security.protocol=SSL
        ssl.ca.location={site.broker.ca_file}
        ssl.keystore.location={_write_key_store(site, password, is_trusted=not is_wrong)}
        ssl.keystore.password={password}
    """
    return _with_properties(site, Listener.CERTIFICATE, text)


CASES: Final = {
    "aws-keys": Case(_aws_keys, "rejects the access token"),
    "aws-web-identity": Case(_aws_web_identity, "AWS STS .* 403 AccessDenied; check the credentials", "AWS STS .* 503"),
    "google": Case(_google, "Google IAM .* 403 PERMISSION_DENIED", "Google .* 503"),
    "token-file": Case(_token_file, "Expected audience", "serviceaccount/token.* expired"),
    "oauth-extensions": Case(_oauth_extensions, "logicalCluster", "token endpoint .* 503"),
    "oauth-assertion": Case(_oauth_assertion, "token endpoint .* 401 invalid_client", "token endpoint .* 503"),
    "java-msk": Case(_java_msk, "AssumeRoleWithWebIdentity with AccessDenied", "AssumeRoleWithWebIdentity with 503"),
    "java-pem": Case(_java_pem, "invalid credentials"),
    "java-pkcs12": Case(_java_pkcs12, r"keystore.p12 .* its password is wrong"),
    "librdkafka-pem": Case(_librdkafka_pem, "token endpoint .* 401 invalid_client", "token endpoint .* 503"),
    "librdkafka-pkcs12": Case(_librdkafka_pkcs12, "has failed.*; check .* another client certificate"),
}
