"""What an error of boto3 means: its text, its exit status, and whether another attempt may succeed."""

import re
from typing import Final, NamedTuple

import urllib3.exceptions
from botocore import exceptions
from botocore.parsers import ResponseParserError

from sharedlogkv.cli.backup.s3.redaction import Redactor
from sharedlogkv.cli.errors import ExitStatus
from sharedlogkv.network.blocking import find_failed_step

_PASSING_STATUSES: Final = frozenset((408, 429, 500, 502, 503, 504, 509, *range(520, 600)))
_ADDRESSING: Final = "set SLKV_S3_ADDRESSING_STYLE=virtual"
_REGION: Final = "set AWS_REGION to the region of the bucket"
_KEYS: Final = "check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or the AWS profile"

_STATUS_BY_CODE: Final = {
    **dict.fromkeys(
        ("SlowDown", "Throttling", "ThrottlingException", "RequestLimitExceeded", "RequestTimeout", "OperationAborted"),
        ExitStatus.UNAVAILABLE,
    ),
    **dict.fromkeys(("KMS.ThrottlingException", "IDPCommunicationError"), ExitStatus.UNAVAILABLE),
    # The body was damaged on its way.
    **dict.fromkeys(("BadDigest", "IncompleteBody", "XAmzContentSHA256Mismatch"), ExitStatus.UNAVAILABLE),
    **dict.fromkeys(
        ("AccessDenied", "ExpiredToken", "ExpiredTokenException", "InvalidToken", "InvalidIdentityToken"),
        ExitStatus.ACCESS_DENIED,
    ),
    **dict.fromkeys(
        ("InvalidPart", "InvalidPartOrder", "EntityTooSmall", "NoSuchUpload", "NoSuchBucket", "InvalidObjectState"),
        ExitStatus.FAILED,
    ),
    **dict.fromkeys(("SecondLevelDomainForbidden", "PathStyleDomainForbidden"), ExitStatus.FAILED),
}
"""Codes whose HTTP status misleads. boto3 gives the status 500 to each error inside an answer 200."""

_ADVICE_BY_CODE: Final = {
    "AuthorizationHeaderMalformed": _REGION,
    "PermanentRedirect": _REGION,
    "InvalidAccessKeyId": _KEYS,
    "SignatureDoesNotMatch": _KEYS,
    "InvalidObjectState": "restore the object from its archive first",
    "NoSuchBucket": "create the bucket, or check its name and the endpoint",
    "PathStyleDomainForbidden": _ADDRESSING,
    "SecondLevelDomainForbidden": _ADDRESSING,
    "RequestTimeTooSkewed": "correct the clock of this machine",
}

_BROKEN_TRANSFERS: Final = (
    exceptions.ConnectionClosedError,
    exceptions.IncompleteReadError,
    exceptions.ResponseStreamingError,
    urllib3.exceptions.HTTPError,  # boto3 does not translate all errors of a body
)

SILENCES: Final = (exceptions.ConnectTimeoutError, exceptions.ReadTimeoutError)


class BadAnswer(Exception):
    """An answer has a status of success, but not the expected content."""

    def __init__(self, message: str, status: ExitStatus = ExitStatus.UNAVAILABLE) -> None:
        super().__init__(message)
        self.status = status


class Failure(NamedTuple):
    """A failed attempt. With `ExitStatus.UNAVAILABLE` it may pass. The text has no credential."""

    text: str
    status: ExitStatus
    retry_after_seconds: float = 0.0


def get_code(error: exceptions.ClientError) -> str:
    """Return S3's code of an error, or else its HTTP status."""
    return error.response.get("Error", {}).get("Code") or str(get_http_status(error))


def get_http_status(error: exceptions.ClientError) -> int:
    """Return the HTTP status of an error."""
    return error.response.get("ResponseMetadata", {}).get("HTTPStatusCode", 0)


def describe_failure(error: Exception, redactor: Redactor) -> Failure:
    """Return the meaning of any error that boto3 raises."""
    match error:
        case exceptions.ClientError():
            return _describe_refusal(error, redactor)
        case BadAnswer():
            return Failure(str(error), error.status)
        case exceptions.NoCredentialsError():
            advice = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE"
            return Failure(f"no credentials; {advice}", ExitStatus.ACCESS_DENIED)
        case exceptions.CredentialRetrievalError():  # its text has the provider's output, with unknown credentials
            provider = str(error.kwargs.get("provider")).replace("custom-process", "credential_process")
            return Failure(f"{provider} gave no credentials; try it by hand to see why", ExitStatus.ACCESS_DENIED)
        case ResponseParserError() | exceptions.FlexibleChecksumError():
            return Failure("the answer is damaged, or the endpoint is not S3", ExitStatus.UNAVAILABLE)
        case exceptions.ConnectionError() | exceptions.ReadTimeoutError():
            return _describe_connection(error, redactor)
        case _ if isinstance(error, _BROKEN_TRANSFERS):
            return Failure("the connection ended before the answer was complete", ExitStatus.UNAVAILABLE)
        case _:
            return Failure(redactor.redact(str(error) or type(error).__name__), ExitStatus.FAILED)


def _describe_refusal(error: exceptions.ClientError, redactor: Redactor) -> Failure:
    code, http_status = get_code(error), get_http_status(error)
    status = ExitStatus.ACCESS_DENIED if http_status in (401, 403) else ExitStatus.FAILED
    status = _STATUS_BY_CODE.get(code, ExitStatus.UNAVAILABLE if http_status in _PASSING_STATUSES else status)
    message = (error.response.get("Error", {}).get("Message") or "").strip().rstrip(".")
    text = redactor.redact(f"{error.operation_name} got {code}" + (f": {message}" if message else ""))
    if code in _ADVICE_BY_CODE:
        text += f"; {_ADVICE_BY_CODE[code]}"
    pause = error.response.get("ResponseMetadata", {}).get("HTTPHeaders", {}).get("retry-after", "")
    return Failure(text, status, float(pause) if pause.isdecimal() else 0.0)


def _describe_connection(error: exceptions.BotoCoreError, redactor: Redactor) -> Failure:
    if isinstance(error, exceptions.ProxyConnectionError):
        is_denied = re.search(r"Tunnel connection failed: 40[37]", str(error.kwargs.get("error")))
        if is_denied:
            return Failure("the proxy refuses the connection; check HTTPS_PROXY", ExitStatus.ACCESS_DENIED)
        return Failure("no connection through the proxy; check HTTPS_PROXY and NO_PROXY", ExitStatus.UNAVAILABLE)
    endpoint = redactor.redact("/".join(str(error.kwargs.get("endpoint_url")).split("/")[:3]))
    cause, failed = error.kwargs.get("error"), find_failed_step(error)
    if isinstance(error, SILENCES):
        step = f" ({failed.step.value})" if failed else ""
        return Failure(f"{endpoint} does not answer in time{step}", ExitStatus.UNAVAILABLE)
    reason = str(failed).partition(": ")[2] if failed else str(cause)  # without the server's name
    text = f"no connection to {endpoint}: {redactor.redact(reason)}"
    if not isinstance(error, exceptions.SSLError) or re.search("EOF|BAD_RECORD_MAC", str(cause)):
        return Failure(text, ExitStatus.UNAVAILABLE)
    is_untrusted = "CERTIFICATE_VERIFY_FAILED" in str(cause)
    advice = "check the endpoint's host and AWS_CA_BUNDLE" if is_untrusted else "a server without TLS needs http://"
    return Failure(f"{text}; {advice}", ExitStatus.FAILED)
