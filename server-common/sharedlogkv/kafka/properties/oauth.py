"""The settings of OAuth, under the names of Apache Kafka (KIP-768, KIP-1139, KIP-1258), Strimzi and librdkafka."""

import json
import re
from typing import Final
from urllib.parse import unquote

from sharedlogkv.inputs.saved import parse_token, to_utf8
from sharedlogkv.kafka.login import (
    ASSERTION_ALGORITHMS,
    ClientSecret,
    Encoding,
    GivenToken,
    OAuthClient,
    SignedAssertion,
)
from sharedlogkv.kafka.properties.key_stores import read_key
from sharedlogkv.kafka.properties.settings import BadSetting, Setting, Settings, blame, value_of
from sharedlogkv.kafka.properties.tls import parse_ca, parse_trust_store, read_content

_PREFIX: Final = "sasl.oauthbearer."
_ASSERTION: Final = f"{_PREFIX}assertion."

_THUMBPRINTS: Final = ("x5t", "x5t#S256")
_TEMPLATE_FIELDS: Final = {"header": {"alg", "typ", "kid", *_THUMBPRINTS}, "payload": {"iss", "sub", "aud"}}


def parse_token_origin(settings: Settings, mechanism: Setting) -> OAuthClient | GivenToken:
    """Return the origin of the access tokens, or raise `BadSetting`."""
    if token := settings.take_option("oauth.access.token.location") or settings.take_option("oauth.access.token"):
        return _read_token(settings, token)
    url = settings.take_option("oauth.token.endpoint.uri") or settings.take(f"{_PREFIX}token.endpoint.url")
    if url is None:
        raise BadSetting(mechanism, f"needs {_PREFIX}token.endpoint.url, or the callback handler of AWS or Google")
    if match := re.fullmatch(r"file:(?://(?:localhost)?(?=/))?(.*)", url.value, re.IGNORECASE):
        return _read_token(settings, url, unquote(match[1]))
    if not re.fullmatch(r"https://[][A-Za-z0-9._:-]+([/?][^\s#]*)?", url.value):
        raise BadSetting(url, "must be an https URL without a user or a password, or a file: URL")
    settings.take(f"{_PREFIX}method")
    client_id = settings.take(f"{_PREFIX}client.credentials.client.id", f"{_PREFIX}client.id")
    client_id = client_id or settings.take_option("clientId", "oauth.client.id")
    scope = settings.take(f"{_PREFIX}scope") or settings.take_option("scope", "oauth.scope")
    credential = _parse_assertion(settings) or _parse_secret(settings)
    if credential is None:
        raise BadSetting(url, "needs a client secret or a client assertion")
    if client_id is None and isinstance(credential, ClientSecret):
        raise BadSetting(url, "needs the client id that belongs to the client secret")
    ca = (
        parse_trust_store(settings, "ssl.", is_option=True)
        or parse_trust_store(settings, "oauth.ssl.", is_option=True)
        or parse_ca(settings, "https.")
    )
    accept = settings.take_if_valid("oauth.include.accept.header", "true|yes|y|1|false|no|n|0", is_option=True)
    limit = settings.take_if_valid("oauth.max.token.expiry.seconds", "[1-9][0-9]{1,8}", is_option=True)
    return OAuthClient(
        url.value,
        value_of(client_id),
        credential,
        value_of(scope),
        ca,
        audience=value_of(settings.take_option("oauth.audience")),
        sends_accept_header=accept not in ("false", "no", "n", "0"),
        lifetime_limit_seconds=int(limit) if limit else None,
    )


def _parse_secret(settings: Settings) -> ClientSecret | None:
    secret = settings.take(f"{_PREFIX}client.credentials.client.secret", f"{_PREFIX}client.secret")
    secret = secret or settings.take_option("clientSecret", "oauth.client.secret")
    return None if secret is None else ClientSecret(secret.value, _choose_encodings(settings, secret))


def _choose_encodings(settings: Settings, secret: Setting) -> tuple[Encoding, ...]:
    """Return the encoding of the file's own client first. Each result has `URL`, on which running stores may rely."""
    if secret.name == "oauth.client.secret":  # Strimzi encodes it, except in its older releases.
        return Encoding.URL, Encoding.NONE
    if settings.take_if_valid(f"{_PREFIX}header.urlencode", "true|false") == "true":
        return (Encoding.URL,)
    return Encoding.NONE, Encoding.URL


def _read_token(settings: Settings, setting: Setting, path: str | None = None) -> GivenToken:
    content = read_content(settings, setting) if path is None else settings.read_file(setting, path)
    with blame(setting):
        token = content.parse(parse_token)
    if not token:
        raise BadSetting(setting, f"can't be used: {content.name} is empty")
    return GivenToken(token)


def _parse_assertion(settings: Settings) -> GivenToken | SignedAssertion | None:
    given = settings.take(f"{_ASSERTION}file") or settings.take_option("oauth.client.assertion.location")
    if given := given or settings.take_option("oauth.client.assertion"):
        return _read_token(settings, given)
    if (key := settings.take(f"{_ASSERTION}private.key.file", f"{_ASSERTION}private.key.pem")) is None:
        return None
    with blame(key):
        pem = read_key(read_content(settings, key), value_of(settings.take(f"{_ASSERTION}private.key.passphrase")))
    algorithm, lifetime = settings.take(f"{_ASSERTION}algorithm"), settings.take(f"{_ASSERTION}claim.exp.seconds")
    if algorithm and algorithm.value.upper() not in ASSERTION_ALGORITHMS:
        raise BadSetting(algorithm, f"must be {' or '.join(ASSERTION_ALGORITHMS)}")
    if lifetime and not re.fullmatch(r"[1-9][0-9]{0,4}", lifetime.value):
        raise BadSetting(lifetime, "must be a number from 1 to 99999")
    fields = _read_template(settings)
    fields |= {
        name: each.value for name in ("iss", "sub", "aud") if (each := settings.take(f"{_ASSERTION}claim.{name}"))
    }
    return SignedAssertion(
        pem,
        algorithm=algorithm.value.upper() if algorithm else "RS256",
        issuer=fields.get("iss"),
        subject=fields.get("sub"),
        audience=fields.get("aud"),
        key_id=fields.get("kid"),
        lifetime_seconds=int(lifetime.value) if lifetime else 300,
        backdating_seconds=int(settings.take_if_valid(f"{_ASSERTION}claim.nbf.seconds", "[0-9]{1,9}") or 60),
        thumbprints=tuple((name, fields[name]) for name in _THUMBPRINTS if name in fields),
    )


def _read_template(settings: Settings) -> dict[str, str]:
    """Return the headers and claims of an assertion's template."""
    if (setting := settings.take(f"{_ASSERTION}template.file", f"{_ASSERTION}jwt.template.file")) is None:
        return {}
    fields: dict[str, str] = {}
    try:
        for part, members in json.loads(to_utf8(settings.read_file(setting).data)).items():
            fields |= members
            if not members.keys() <= _TEMPLATE_FIELDS[part] or not all(isinstance(v, str) for v in members.values()):
                raise ValueError
    except (ValueError, TypeError, KeyError, AttributeError, RecursionError):
        parts = (f"{', '.join(sorted(names))} in {part}" for part, names in _TEMPLATE_FIELDS.items())
        complaint = f"must name a JSON file with only the texts {', and '.join(parts)}"
        raise BadSetting(setting, complaint) from None
    return fields
