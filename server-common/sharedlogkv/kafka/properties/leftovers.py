"""Judges the settings that the login does not use.

A setting outside of security is ignored. A setting of security is ignored only if the tables here know it as harmless,
so a misspelled or new one is an error.
"""

import difflib
import re
from typing import Final, NamedTuple

from sharedlogkv.kafka.properties.settings import BadSetting, Setting


class _Rule(NamedTuple):
    """Settings whose names match `names` are harmless if their value matches `harmless`, in any case of letters."""

    names: str
    harmless: str
    complaint: str


_RULES: Final = (
    _Rule(
        r"(oauth\.)?ssl\.endpoint\.identification\.algorithm",
        r"https",
        "switches the verification of host names off, which is not supported; remove it, and use the names that the "
        "certificates have",
    ),
    _Rule(
        r"enable\.ssl\.certificate\.verification",
        r"true|t|1|",
        "switches the verification of certificates off, which is not supported; remove it, and set ssl.ca.location",
    ),
    _Rule(
        r"ssl\.enabled\.protocols",
        r".*TLSv1\.2.*|",  # A list without TLS 1.2 is a minimum, which we do not enforce.
        "is not supported; remove it: connections use TLS 1.3 if the broker offers it, and else TLS 1.2",
    ),
    _Rule(
        r"ssl\.(cipher\.suites|curves\.list|sigalgs\.list|crl\.location|providers?|engine\..*)"
        r"|security\.providers|sasl\.login\.class|plugin\.library\.paths",
        r"",
        "is not supported; remove it if you can do without it",
    ),
    _Rule(
        r"enable\.sasl\.oauthbearer\.unsecure\.jwt|unsecuredLogin.*",
        r"false|f|0|",
        "asks for unsigned tokens, which are not supported; use a token endpoint, or a file with a token",
    ),
    _Rule(
        r"sasl\.oauthbearer\.(grant\.type|jwt\.retriever\.class)|oauth\.client\.credentials\.grant\.type",
        r"client_credentials|.*\.oauthbearer\.(Default|ClientCredentials|File)JwtRetriever|",
        "is not supported: tokens come from the grant client_credentials, with a secret or a client assertion",
    ),
    _Rule(
        r"oauth\.(refresh\.token.*|password\.grant\..*)",
        r"",
        "is not supported: tokens come from the grant client_credentials, with a secret or a client assertion",
    ),
    _Rule(
        r"oauth\.client\.assertion\.type",
        r"urn:ietf:params:oauth:client-assertion-type:jwt-bearer|",
        "is not supported: a client assertion must be a JWT",
    ),
    _Rule(
        r"awsMskRegionProvider",
        r"",
        "names Java code that can't run here; remove it: the region comes from the brokers' host names, or from "
        "--kafka-aws-region (kafka.sasl.awsIam.region in a store's spec)",
    ),
    _Rule(
        r"sasl\.oauthbearer\.metadata\.authentication\.type",
        r"none|",
        "is not supported; use a client secret or a client assertion",
    ),
    _Rule(r"tokenauth", r"false|", "asks for a delegation token, which is not supported; use a user's password"),
    _Rule(
        r"awsRole(ExternalId|AccessKeyId|SecretAccessKey|SessionToken)",
        r"",
        "is not supported; let the role trust the store's own identity",
    ),
)

_HARMLESS: Final = re.compile(
    # Only a broker, Kerberos or Windows uses these.
    r"(oauth\.)?ssl\.client\.auth|ssl\.ca\.certificate\.stores|sasl\.(enabled\.mechanisms|kerberos\..*)"
    r"|sasl\.oauthbearer\.(jwks|expected|clock)\..*|serviceName|user_.*"
    # It is Java's highest version of TLS, and never a minimum. We also offer TLS 1.3, as librdkafka always does.
    r"|(oauth\.)?ssl\.protocol"
    # These choose among Java's implementations.
    r"|(oauth\.)?ssl\.((key|trust)manager\.algorithm|secure\.random\.implementation)"
    # Timeouts, retries, renewals, logs and metrics change no request.
    r"|sasl\.login\.(refresh|retry|connect|read)\..*|oauth\.(.*\.seconds|http\..*|config\.id|enable\.metrics)"
    r"|aws(DebugCreds|MaxRetries|MaxBackOffTimeMs)"
    # With these, a client reads its own token. The brokers verify the token, and choose the principal.
    r"|sasl\.oauthbearer\.jwt\.validator\.class|(sasl\.oauthbearer|oauth)\..*\.claim(\.name)?"
    r"|oauth\.(username\..*|fallback\..*|force\..*|.*\.jwt)"
    # librdkafka reads it for unsigned tokens and for metadata services, which `_RULES` refuses.
    r"|sasl\.oauthbearer\.config"
    # A role or a profile never falls back to other credentials here. In AWS's library, awsShouldUseFips only leaves
    # the endpoint to the SDK and its AWS_USE_FIPS_ENDPOINT, which is always so here.
    r"|aws(AddDefaultProviders|ShouldUseFips)"
    # These are left over if the login has no use for them, or their value is not valid.
    # An assertion always has a `jti`, which RFC 7523 allows.
    r"|sasl\.oauthbearer\.(header\.urlencode|assertion\.claim\..*)|oauth\.include\..*|awsStsRegion"
)

_SUPPORTED: Final = """
    security.protocol sasl.mechanism sasl.mechanisms sasl.username sasl.password sasl.jaas.config
    sasl.login.callback.handler.class sasl.client.callback.handler.class
    ssl.truststore.location ssl.truststore.password ssl.truststore.type ssl.truststore.certificates
    ssl.keystore.location ssl.keystore.password ssl.keystore.type ssl.keystore.key ssl.keystore.certificate.chain
    ssl.ca.location ssl.ca.pem ssl.certificate.location ssl.certificate.pem ssl.key.location ssl.key.pem
    ssl.key.password https.ca.location https.ca.pem
    sasl.oauthbearer.method sasl.oauthbearer.token.endpoint.url sasl.oauthbearer.scope sasl.oauthbearer.extensions
    sasl.oauthbearer.client.id sasl.oauthbearer.client.credentials.client.id
    sasl.oauthbearer.client.secret sasl.oauthbearer.client.credentials.client.secret
    sasl.oauthbearer.assertion.file sasl.oauthbearer.assertion.algorithm sasl.oauthbearer.assertion.private.key.file
    sasl.oauthbearer.assertion.private.key.pem sasl.oauthbearer.assertion.private.key.passphrase
    sasl.oauthbearer.assertion.template.file sasl.oauthbearer.assertion.jwt.template.file
""".split()  # noqa: SIM905 # a table
"""Such a setting is left over if it belongs to another kind of login, or a synonym wins."""

_SUPPORTED_OPTIONS: Final = """
    username password clientId clientSecret scope awsRoleArn awsRoleSessionName awsProfileName
    ssl.truststore.location ssl.truststore.password ssl.truststore.type ssl.truststore.certificates
    oauth.token.endpoint.uri oauth.client.id oauth.client.secret oauth.scope oauth.audience oauth.access.token
    oauth.access.token.location oauth.client.assertion oauth.client.assertion.location oauth.ssl.truststore.location
    oauth.ssl.truststore.password oauth.ssl.truststore.type oauth.ssl.truststore.certificates
""".split()  # noqa: SIM905 # a table

_TLS: Final = re.compile(r"(enable\.)?ssl\..*", re.IGNORECASE)
_SASL: Final = re.compile(r"(enable\.)?(sasl|https|oauth)\..*", re.IGNORECASE)


def check_leftover(setting: Setting, *, has_tls: bool, has_sasl: bool) -> None:
    """Raise `BadSetting` unless a client may ignore the setting."""
    name = setting.name
    is_tls, is_sasl = _TLS.fullmatch(name), setting.is_option or _SASL.fullmatch(name)
    if (is_tls and not has_tls) or (is_sasl and not has_sasl):
        return
    if rule := next((rule for rule in _RULES if re.fullmatch(rule.names, name)), None):
        # Without DOTALL, a line break in a long value makes the match backtrack for minutes, and stops all threads.
        if not re.fullmatch(rule.harmless, setting.value, re.IGNORECASE | re.DOTALL):
            raise BadSetting(setting, rule.complaint)
        return
    supported = _SUPPORTED_OPTIONS if setting.is_option else _SUPPORTED
    is_security = is_tls or is_sasl or name.lower().startswith("security.")
    if is_security and setting.value and name not in supported and not _HARMLESS.fullmatch(name):
        similar = difflib.get_close_matches(name.lower(), supported, n=1, cutoff=0.8)
        raise BadSetting(setting, f"is unknown; {f'did you mean {similar[0]}?' if similar else 'correct or remove it'}")


def asks_for_security(setting: Setting) -> bool:
    """Return whether a setting, also under a program's prefix, shows that the file is not for plain connections."""
    name = re.sub(r"[-_]", ".", setting.name.lower())
    return bool(setting.value) and (
        setting.name in _SUPPORTED or name.endswith(("security.protocol", "sasl.jaas.config", "sasl.password"))
    )


def name_leftover(setting: Setting) -> str:
    """Return the name of an ignored setting. An unusual name may be a stray part of a secret, and is not shown."""
    if setting.is_option:
        return str(setting)
    is_usual = re.fullmatch(r"[a-z]+[0-9]?([._-][A-Za-z]+[0-9]?)+|acks|retries|debug|topics?", setting.name)
    return setting.name if is_usual else f"line {setting.line}"
