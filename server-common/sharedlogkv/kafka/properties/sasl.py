"""The settings of SASL: the mechanism, and its password or the origin of its tokens."""

import enum
import re
from collections.abc import Callable
from contextlib import suppress
from typing import Final, TypeVar

from sharedlogkv.kafka.login import (
    MECHANISMS,
    OAUTHBEARER,
    AwsIam,
    Google,
    OAuthBearer,
    Password,
    check_extensions,
    parse_extensions,
)
from sharedlogkv.kafka.properties.jaas import parse_login_module
from sharedlogkv.kafka.properties.oauth import parse_token_origin
from sharedlogkv.kafka.properties.settings import BadSetting, Setting, Settings

T = TypeVar("T")

_AWS_MSK_IAM: Final = "AWS_MSK_IAM"
"""The mechanism of AWS's Java library. The same listener of MSK takes the same identity with OAUTHBEARER."""

_MODULES: Final = {
    "PlainLoginModule": ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"),
    "ScramLoginModule": ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"),
    "OAuthBearerLoginModule": (OAUTHBEARER,),
    "IAMLoginModule": (_AWS_MSK_IAM, OAUTHBEARER),
}
"""The mechanisms that go with a login module."""


class _Vendor(enum.Enum):
    STANDARD = enum.auto()
    AWS = enum.auto()
    GOOGLE = enum.auto()


_HANDLERS: Final = {
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler": _Vendor.STANDARD,
    "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerLoginCallbackHandler": _Vendor.STANDARD,
    "io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler": _Vendor.STANDARD,
    "software.amazon.msk.auth.iam.IAMClientCallbackHandler": _Vendor.AWS,
    "software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler": _Vendor.AWS,
    "com.google.cloud.hosted.kafka.auth.GcpLoginCallbackHandler": _Vendor.GOOGLE,
}
"""A name may have a further prefix, because Spark and Flink move these classes into packages of their own."""

_EXTENSIONS_LIMIT_BYTES: Final = 4096
_EXTENSION: Final = re.compile(r"(?:extension_|oauth\.sasl\.extension\.)(.*)")


def parse_sasl(settings: Settings, protocol: Setting) -> Password | OAuthBearer:
    """Return the SASL login, or raise `BadSetting`."""
    setting = settings.take("sasl.mechanism", "sasl.mechanisms")
    choices = f"use one of {', '.join(MECHANISMS)} and {_AWS_MSK_IAM}"
    if setting is None:
        raise BadSetting(protocol, f"needs sasl.mechanism, whose default, Kerberos, is not supported; {choices}")
    mechanism = setting.value.upper()
    if mechanism not in (*MECHANISMS, _AWS_MSK_IAM):
        raise BadSetting(setting, f"{'is Kerberos, which ' * (mechanism == 'GSSAPI')}is not supported; {choices}")
    if not mechanism.startswith("SCRAM") and not protocol.value.upper().endswith("SSL"):
        raise BadSetting(protocol, f"must be SASL_SSL: without TLS, {mechanism} shows the credentials to everybody")
    module = _add_options(settings, mechanism)
    vendor = _find_vendor(settings)
    if mechanism not in (OAUTHBEARER, _AWS_MSK_IAM):
        return _parse_password(settings, setting)
    if mechanism == _AWS_MSK_IAM or module == "IAMLoginModule" or vendor is _Vendor.AWS:
        return OAuthBearer(_parse_aws(settings))
    extensions = _parse_extensions(settings)
    return OAuthBearer(Google() if vendor is _Vendor.GOOGLE else parse_token_origin(settings, setting), extensions)


def _add_options(settings: Settings, mechanism: str) -> str | None:
    """Add the options of the login module to `settings`, and return the last part of the module's name."""
    if (config := settings.take("sasl.jaas.config")) is None:
        return None
    module = parse_login_module(config)
    name = module.class_name.rpartition(".")[2]
    if mechanism not in _MODULES.get(name, ()):
        fitting = " or ".join(each for each, mechanisms in _MODULES.items() if mechanism in mechanisms)
        raise BadSetting(config, f"has a login module that is not supported with {mechanism}; use {fitting}")
    settings.add(module.options)
    return name


def _find_vendor(settings: Settings) -> _Vendor:
    found = _Vendor.STANDARD
    for name in ("sasl.client.callback.handler.class", "sasl.login.callback.handler.class"):
        if handler := settings.take(name):
            vendor = next((vendor for known, vendor in _HANDLERS.items() if handler.value.endswith(known)), None)
            if vendor is None:
                raise BadSetting(
                    handler, "names Java code that can't run here; those of Kafka, Strimzi, AWS and Google are built in"
                )
            found = found if vendor is _Vendor.STANDARD else vendor
    return found


def _parse_password(settings: Settings, mechanism: Setting) -> Password:
    values = []
    for name in ("username", "password"):
        option, setting = settings.take_option(name), settings.take(f"sasl.{name}")
        if option and setting and option.value != setting.value:
            raise BadSetting(setting, f"differs from {option}; remove one of them")
        values.append(option or setting)
    username, password = values
    if username is None or password is None:
        name = "password" if username else "username"
        raise BadSetting(mechanism, f"needs a {name}: set sasl.{name}, or the option {name} of sasl.jaas.config")
    return Password(mechanism.value.upper(), username.value, password.value)


def _parse_aws(settings: Settings) -> AwsIam:
    fields = {}
    for field, name, wanted in (
        ("role_arn", "awsRoleArn", "the ARN of a role, such as arn:aws:iam::123456789012:role/store"),
        ("session_name", "awsRoleSessionName", "2 to 64 letters, digits or _+=,.@-"),
        ("profile", "awsProfileName", "the name of a profile"),
    ):
        if option := settings.take_option(name):
            fields[field] = option.value
            _build(option, lambda: AwsIam(**fields), f"must be {wanted}")
    login = AwsIam(**fields)
    if login.role_arn and (region := settings.peek("awsStsRegion", is_option=True)):
        with suppress(ValueError):  # The cluster's region serves too, so another value is only listed as ignored.
            login = AwsIam(**fields, sts_region=region.value)
            settings.take_option(region.name)
    return login


def _parse_extensions(settings: Settings) -> tuple[tuple[str, str], ...]:
    extensions: dict[str, str] = {}
    rule = "a name has only letters and is not auth, and a value has printable ASCII characters"
    if listed := settings.take("sasl.oauthbearer.extensions"):
        if len(listed.value) > _EXTENSIONS_LIMIT_BYTES:
            raise BadSetting(listed, f"is longer than {_EXTENSIONS_LIMIT_BYTES} bytes")
        complaint = f"must have the form name=value,name=value; {rule}"
        extensions |= _build(listed, lambda: parse_extensions(listed.value), complaint)
    for unused in settings.unused:
        match = _EXTENSION.fullmatch(unused.name)
        if unused.is_option and match and (option := settings.take_option(unused.name)):
            extensions[match[1]] = option.value
            _build(option, lambda: check_extensions(tuple(extensions.items())), f"is no SASL extension: {rule}")
    return tuple(extensions.items())


def _build(setting: Setting, build: Callable[[], T], complaint: str) -> T:
    """Return `build()`. Its `ValueError` may quote a value, so it is replaced."""
    try:
        return build()
    except ValueError:
        raise BadSetting(setting, complaint) from None
