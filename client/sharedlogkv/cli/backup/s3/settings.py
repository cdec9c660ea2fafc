"""Makes boto3's clients from the user's settings. boto3 finds the endpoint and the credentials, as AWS's tools do.

Variables:
    AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_SESSION_TOKEN, AWS_PROFILE: The credentials, as for AWS's tools.
    AWS_REGION: The region of the bucket.
    AWS_ENDPOINT_URL, AWS_CA_BUNDLE: The URL of another provider than Amazon, and a file with the CAs that verify it.
    SLKV_S3_ADDRESSING_STYLE: `auto`, `path` or `virtual`.
    SLKV_S3_SERVER_SIDE_ENCRYPTION: `AES256`, `aws:kms` or `aws:kms:dsse`. The default is the bucket's setting.
    SLKV_S3_KMS_KEY_ID: The id, alias or ARN of the KMS key. Alone, it implies `aws:kms`.
"""

import os
import re
import ssl
import weakref
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from typing import TYPE_CHECKING, Any, Final, cast

from botocore.config import Config
from botocore.credentials import RefreshableCredentials

from sharedlogkv.cli.backup.s3.redaction import Redactor
from sharedlogkv.cli.backup.s3.saved_settings import (
    CREDENTIAL_NAMES,
    clean_value,
    clean_variables,
    find_host,
    parse_profiles,
)
from sharedlogkv.inputs.files import UnusableFile, load_authorities, offer_as_file, read_file
from sharedlogkv.inputs.saved import parse_certificates
from sharedlogkv.inputs.typed import parse_path, parse_word
from sharedlogkv.network.aws_session import AwsSession

if TYPE_CHECKING:
    from types_boto3_s3 import S3Client

POOL_CONNECTIONS: Final = 32
_CHECKSUM_MODES: Final = ("when_required", "when_supported")
"""The first is the default here, because many compatible servers lack the newer checksums."""


class InvalidSetting(Exception):
    """A setting is wrong. The message has no credential."""


class Settings:
    """The settings of one command.

    It cleans the variables `AWS_...` of the process in place, because boto3 reads them in many places, and some late.

    Attributes:
        encryption: the parameters for the server-side encryption of a new object.
        max_attempts: the user's limit of the attempts of one request, or None.
        wants_new_checksums: True if the user asks for `x-amz-checksum-...` in place of `Content-MD5`.
    """

    def __init__(self, redactor: Redactor, *, step_seconds: float) -> None:
        self._redactor = redactor
        self._copies = ExitStack()  # the clean copies of files, which boto3 may read at any time
        weakref.finalize(self, self._copies.close)
        self._variables = _clean_environment()
        for name in (*CREDENTIAL_NAMES, "aws_container_authorization_token"):
            redactor.add(self._variables.get(name.upper()))
        redactor.add_proxy_passwords(os.environ)
        self._session = AwsSession(step_seconds=step_seconds)
        self._session.register("before-send", self._note_sent_credentials)
        self._session.register("before-parameter-build", self._clean_login_token)
        self._read_profiles("config_file")
        self._read_profiles("credentials_file")
        self._profile = self._session.get_scoped_config()
        if region := self._variables.get("AWS_REGION"):  # boto3 reads only AWS_DEFAULT_REGION
            self._session.set_config_variable("region", region)
        self._check_endpoint()
        self._ca_problem = self._read_authorities()
        self.encryption = _parse_encryption(self._variables)
        self.max_attempts = self._parse_max_attempts()
        options: dict[str, Any] = {
            name: self._choose(f"AWS_{name.upper()}", name, _CHECKSUM_MODES) or _CHECKSUM_MODES[0]
            for name in ("request_checksum_calculation", "response_checksum_validation")
        }
        self.wants_new_checksums = options["request_checksum_calculation"] == "when_supported"
        if style := self._choose("SLKV_S3_ADDRESSING_STYLE", "s3.addressing_style", ("auto", "path", "virtual")):
            options["s3"] = {"addressing_style": style}
        # `Requests` makes the attempts. Of the modes, `adaptive` adds boto3's rate limit.
        mode = self._choose("AWS_RETRY_MODE", "retry_mode", ("standard", "adaptive", "legacy")) or "standard"
        options["retries"] = {"mode": mode, "total_max_attempts": 1}
        self._config = Config(max_pool_connections=POOL_CONNECTIONS, **options)

    def create_client(self, *, silence_seconds: float) -> "S3Client":
        """Return a client that makes one attempt, and ends it after this silence. So does its login for a role."""
        self._session.set_default_client_config(Config(connect_timeout=silence_seconds, read_timeout=silence_seconds))
        client = cast("S3Client", self._session.create_client("s3", config=self._config))
        if self._ca_problem is not None and client.meta.endpoint_url.startswith("https:"):
            raise InvalidSetting(f"the CA bundle {self._ca_problem}")
        self._check_credentials()
        return client

    def _find(self, variable: str, setting: str) -> tuple[str, str | None]:
        """Return the name and the value of a variable, or else of the profile's setting."""
        if variable in self._variables:
            return variable, self._variables[variable]
        group, _, name = setting.rpartition(".")
        nested = self._profile.get(group)
        value = nested.get(name) if isinstance(nested, dict) else None
        return f"{setting} of the AWS profile", value or self._profile.get(setting)

    def _choose(self, variable: str, setting: str, words: Sequence[str]) -> str | None:
        name, text = self._find(variable, setting)
        return None if text is None else _parse_choice(name, text, words)

    def _parse_max_attempts(self) -> int | None:
        name, text = self._find("AWS_MAX_ATTEMPTS", "max_attempts")
        if text is not None and not (text.isdecimal() and int(text) > 0):
            raise InvalidSetting(f"{name} must be a whole number above 0, not {text!r}")
        return None if text is None else int(text)

    def _check_endpoint(self) -> None:
        variable = "AWS_ENDPOINT_URL_S3" if "AWS_ENDPOINT_URL_S3" in self._variables else "AWS_ENDPOINT_URL"
        name, url = self._find(variable, "endpoint_url")
        if url is not None and find_host(url) is None:
            shown = self._redactor.redact(re.sub(r"(?s)\?.*", "?...", url))
            raise InvalidSetting(f"{name} must be a URL such as https://HOST:PORT, not {shown!r}")

    def _read_profiles(self, kind: str) -> None:
        """Give boto3 a clean copy of a file that needs one. Like boto3, skip a file that can't be read."""
        path = parse_path(os.path.expandvars(self._session.get_config_variable(kind)))
        if not os.access(path, os.R_OK) or not path.is_file():
            return
        try:
            sections, clean_text = read_file(path).parse(parse_profiles)
        except UnusableFile as error:
            raise InvalidSetting(str(error)) from error
        for values in sections.values():
            for name in CREDENTIAL_NAMES:
                self._redactor.add(values.get(name))
        if clean_text is not None:
            self._session.set_config_variable(kind, self._copies.enter_context(offer_as_file(clean_text)))

    def _read_authorities(self) -> str | None:
        """Give boto3 a clean copy of the CA bundle. Return its problem, which matters only with TLS."""
        if not (path := self._session.get_config_variable("ca_bundle")):
            return None
        try:
            content = read_file(parse_path(path))
            load_authorities(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), content)
        except UnusableFile as error:
            return str(error)
        copy = self._copies.enter_context(offer_as_file(content.parse(parse_certificates)))
        self._session.set_config_variable("ca_bundle", copy)
        return None

    def _check_credentials(self) -> None:
        found = self._session.get_credentials()
        if found is None or isinstance(found, RefreshableCredentials):  # reading those may begin a login
            return
        for name, value in zip(CREDENTIAL_NAMES, (found.access_key, found.secret_key, found.token), strict=False):
            self._redactor.add(value)
            is_sent = name != "aws_secret_access_key"
            if value and (not value.isprintable() or (is_sent and not value.isascii())):
                source = name.upper() if found.method == "env" else f"{name} of the AWS profile"
                raise InvalidSetting(f"{source} has a line break or a special character inside; copy it again")

    def _note_sent_credentials(self, **event: Any) -> None:
        """Tell the redactor the credentials of a request. A role's credentials change while the command runs."""
        for name, pattern in (("Authorization", "Credential=([^/]+)"), ("X-Amz-Security-Token", "(?s)(.+)")):
            header: str | bytes = event["request"].headers.get(name, "")
            if found := re.search(pattern, header.decode() if isinstance(header, bytes) else header):
                self._redactor.add(found[1])

    def _clean_login_token(self, **event: Any) -> None:
        params = event["params"]
        for name in params.keys() & {"WebIdentityToken", "accessToken"}:
            params[name] = clean_value(params[name])
            self._redactor.add(params[name])


def _clean_environment() -> dict[str, str]:
    variables = clean_variables(os.environ)
    for name in [name for name in os.environ if name.startswith("AWS_") and name not in variables]:
        del os.environ[name]
    os.environ.update(variables)
    return variables


def _parse_encryption(variables: Mapping[str, str]) -> dict[str, Any]:
    name, key = "SLKV_S3_SERVER_SIDE_ENCRYPTION", variables.get("SLKV_S3_KMS_KEY_ID")
    if name not in variables and key is None:
        return {}
    method = _parse_choice(name, variables.get(name, "aws:kms"), ("AES256", "aws:kms", "aws:kms:dsse"))
    if key is None:
        return {"ServerSideEncryption": method}
    if method == "AES256":
        raise InvalidSetting(f"{name} is AES256, which takes no key; use aws:kms, or unset SLKV_S3_KMS_KEY_ID")
    if not re.fullmatch("[!-~]+", key):
        raise InvalidSetting("SLKV_S3_KMS_KEY_ID must be one word: the id, the alias or the ARN of a key")
    return {"ServerSideEncryption": method, "SSEKMSKeyId": key}


def _parse_choice(name: str, text: str, words: Sequence[str]) -> str:
    try:
        return parse_word(text, words)
    except ValueError as error:
        raise InvalidSetting(f"{name} {error}, not {text!r}") from error
