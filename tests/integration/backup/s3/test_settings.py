"""Each variable and file works as people save it, and no credential reaches a message."""

import json
import ssl
import sys
from urllib.parse import parse_qsl, quote

import pytest

from sharedlogkv.cli.backup.s3.saved_settings import clean_variables
from sharedlogkv.cli.errors import ExitStatus
from tests.integration.backup.s3.transfers import KEY, SMALL, connect, fail, save
from tests.support.certificates import create_authority, issue
from tests.support.mock_s3 import KEY_ID, SECRET, TOKEN, mock_s3, refuse
from tests.support.saved_forms import PEM_FORMS, SAVED_FORMS

KEYS = f"aws_access_key_id = {KEY_ID}\naws_secret_access_key = {SECRET}\naws_session_token = {TOKEN}"
FILES = ["AWS_SHARED_CREDENTIALS_FILE", "AWS_CONFIG_FILE"]

VALUE_FORMS = [
    "{}\n",
    "{}\r\n",
    " {} ",
    "\ufeff{}\r\n",
    '"{}"',
    "'{}'\n",
    "\u201c{}\u201d",
    "\udcff\udcfe{}\r",
    "{}\xa0",
]


def change_lines(change):
    return lambda text: "\n".join(change(line) if " = " in line else line for line in text.splitlines()).encode()


FILE_FORMS = {
    **SAVED_FORMS,
    "quotes": change_lines(lambda line: line.replace(" = ", ' = "') + '"'),
    "comments after values": change_lines(lambda line: f"{line}  # of Ann"),
    "a comment in Latin-1": lambda text: f"# Société\n{text}".encode("latin-1"),
    "joined files": lambda text: "[other]\n".encode("utf-8-sig") + text.encode("utf-8-sig"),
    "indented": change_lines(lambda line: f"  {line}"),
    "one indented line": change_lines(lambda line: f"\t{line}" if "secret" in line else line),
    "empty settings": lambda text: f"{text}\nca_bundle =\nmax_attempts =\n".encode(),
}


@pytest.fixture
def give_file(monkeypatch, tmp_path):
    """Saves a file, and names it in a variable. The credentials then come from files only."""

    def give(variable, content):
        (tmp_path / variable).write_bytes(content.encode() if isinstance(content, str) else content)
        monkeypatch.setenv(variable, str(tmp_path / variable))
        for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY") if variable in FILES else ():
            monkeypatch.setenv(name, "")

    return give


def assert_hidden(text):
    for credential in (KEY_ID, SECRET, TOKEN):
        for form in (credential, quote(credential, safe="")):
            assert not [start for start in range(len(form) - 11) if form[start : start + 12] in text], text


@pytest.mark.parametrize("form", VALUE_FORMS, ids=ascii)
def test_variables_work_as_people_save_them(s3, monkeypatch, form):
    for name, value in (s3.environment | {"AWS_SESSION_TOKEN": TOKEN, "AWS_REGION": "eu-north-1"}).items():
        monkeypatch.setenv(name, form.format(value))
    save()
    assert (s3.seen[0].scope[2], s3.seen[0].headers["X-Amz-Security-Token"]) == ("eu-north-1", TOKEN)


@pytest.mark.parametrize("empty", ["", "\n", '""'])
def test_an_empty_variable_is_unset(s3, monkeypatch, empty):
    names = "SESSION_TOKEN PROFILE REGION DEFAULT_REGION MAX_ATTEMPTS RETRY_MODE CA_BUNDLE ENDPOINT_URL_S3"
    for name in (*(f"AWS_{name}" for name in names.split()), "SLKV_S3_ADDRESSING_STYLE"):
        monkeypatch.setenv(name, empty)
    save()
    assert (s3.seen[0].scope[2], s3.seen[0].headers["X-Amz-Security-Token"]) == ("us-east-1", None)


@pytest.mark.parametrize("variable", FILES)
@pytest.mark.parametrize("form", FILE_FORMS)
def test_files_work_as_people_save_them(s3, give_file, variable, form):
    give_file(variable, FILE_FORMS[form](f"[default]\n{KEYS}\nregion = eu-north-1"))
    save()
    assert (s3.seen[0].scope[2], s3.seen[0].headers["X-Amz-Security-Token"]) == ("eu-north-1", TOKEN)


def test_a_profile_gives_the_credentials_and_the_settings(s3, give_file, monkeypatch):
    give_file(FILES[0], f"[default]\naws_access_key_id = a\n  B\naws_secret_access_key = c\n[backups]\n{KEYS}")
    settings = f"endpoint_url = '{s3.endpoint}'\nmax_attempts = 2\nrequest_checksum_calculation = when_supported"
    give_file(FILES[1], f"[profile backups]\n{settings}".encode("utf-16"))
    monkeypatch.setenv("AWS_PROFILE", "backups\n")
    monkeypatch.setenv("AWS_ENDPOINT_URL", "")
    monkeypatch.setenv("https_proxy", s3.endpoint)  # no request leaves the machine if the endpoint is lost
    s3.faults["PutObject"] = [refuse(503, "SlowDown")] * 3
    assert fail(save)[0] == ExitStatus.UNAVAILABLE
    save()
    assert "x-amz-checksum-crc32" in s3.seen[-1].headers


def test_the_variables_of_the_region_override_each_other_as_in_the_aws_command(s3, give_file, monkeypatch):
    give_file(FILES[1], f"[default]\n{KEYS}\nregion = profile")
    save()
    monkeypatch.setenv("AWS_DEFAULT_REGION", "default")
    save()
    monkeypatch.setenv("AWS_REGION", "first")
    save()
    assert [each.scope[2] for each in s3.seen] == ["profile", "default", "first"]


@pytest.mark.parametrize(
    ("variable", "setting", "is_virtual"),
    [
        ("", "", False),
        ("auto", "", False),
        ("Virtual\n", "", True),
        ("", "s3 =\n  addressing_style = virtual", True),
        ("", "  s3 =\r\n    addressing_style = 'virtual'\r\n  output = json", True),
        ("", "s3.addressing_style = virtual", True),
        ("path", "s3 =\n  addressing_style = virtual", False),
    ],
)
def test_the_bucket_is_in_the_host_or_in_the_path(s3, give_file, monkeypatch, variable, setting, is_virtual):
    monkeypatch.setenv("http_proxy", s3.endpoint)  # so no name is resolved
    monkeypatch.setenv("AWS_ENDPOINT_URL", "http://storage.localhost")
    monkeypatch.setenv("SLKV_S3_ADDRESSING_STYLE", variable)
    give_file(FILES[1], f"[default]\n{KEYS}\n{setting}")
    save()
    assert (s3.seen[0].is_virtual, s3.objects) == (is_virtual, {KEY: SMALL})


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ("storage.example:9000\n", {"AWS_ENDPOINT_URL": "https://storage.example:9000"}),
        ("HTTP://ann:pass/w@rd@storage.example", {"AWS_ENDPOINT_URL": "http://storage.example"}),
        ("https://s3.eu-north-1.amazonaws.com", {"AWS_ENDPOINT_URL_S3": "https://s3.eu-north-1.amazonaws.com"}),
        ("a.vpce-1.s3.r.vpce.amazonaws.com", {"AWS_ENDPOINT_URL_S3": "https://a.vpce-1.s3.r.vpce.amazonaws.com"}),
        ("s3.eusc-de-east-1.amazonaws.eu", {"AWS_ENDPOINT_URL_S3": "https://s3.eusc-de-east-1.amazonaws.eu"}),
        ("https://minio.elb.amazonaws.com", {"AWS_ENDPOINT_URL": "https://minio.elb.amazonaws.com"}),
    ],
)
def test_an_endpoint_gets_tls_loses_its_password_and_at_amazon_takes_no_logins(given, expected):
    assert clean_variables({"AWS_ENDPOINT_URL": given, "HOME": "/"}) == expected


@pytest.fixture
def authority(s3):
    """The CA of a further server with TLS, to which the variables lead."""
    ca, context = create_authority(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    issue(ca).load_into(context)
    with mock_s3(context):
        yield ca


def test_a_ca_bundle_works_as_people_save_it(authority, give_file):
    for form in PEM_FORMS.values():
        give_file("AWS_CA_BUNDLE", form(authority.pem))
        assert connect().list_files("s3://bucket/") == []


def test_an_empty_ca_bundle_variable_does_not_turn_off_the_verification(authority, monkeypatch, pauses):
    monkeypatch.setenv("AWS_CA_BUNDLE", "")
    status, message = fail(save)
    assert (status, "AWS_CA_BUNDLE" in message, pauses) == (ExitStatus.FAILED, True, [])


def test_an_unusable_ca_bundle_is_named(authority, give_file):
    give_file("AWS_CA_BUNDLE", authority.key_pem)
    status, message = fail(save)
    assert (status, "AWS_CA_BUNDLE has no certificate" in message) == (ExitStatus.USAGE, True)


@pytest.mark.parametrize(
    ("variables", "expected"),
    [
        ({"SLKV_S3_ADDRESSING_STYLE": "dns"}, "STYLE must be one of auto, path, virtual, not 'dns'"),
        ({"SLKV_S3_SERVER_SIDE_ENCRYPTION": "true"}, "ENCRYPTION must be one of AES256, aws:kms, aws:kms:dsse"),
        ({"SLKV_S3_SERVER_SIDE_ENCRYPTION": "AES256", "SLKV_S3_KMS_KEY_ID": "1"}, "takes no key"),
        ({"SLKV_S3_KMS_KEY_ID": "a\nb"}, "SLKV_S3_KMS_KEY_ID must be one word"),
        ({"AWS_MAX_ATTEMPTS": "0"}, "AWS_MAX_ATTEMPTS must be a whole number above 0"),
        ({"AWS_RETRY_MODE": "fast"}, "AWS_RETRY_MODE must be one of"),
        ({"AWS_REQUEST_CHECKSUM_CALCULATION": "on"}, "CALCULATION must be one of"),
        ({"AWS_REGION": "EU (Paris)"}, "EU (Paris)"),
        ({"AWS_PROFILE": "missing"}, "(missing) could not be found"),
        ({"AWS_ENDPOINT_URL": f"http://{KEY_ID}:{SECRET}@127.0.0.1:port"}, "AWS_ENDPOINT_URL must be a URL"),
        ({"AWS_ENDPOINT_URL": f"http://127.0.0.1/?token={TOKEN}"}, "AWS_ENDPOINT_URL must be a URL"),
        ({"AWS_SECRET_ACCESS_KEY": "\n"}, "missing: AWS_SECRET_ACCESS_KEY"),
        ({"AWS_SESSION_TOKEN": f"{TOKEN[:20]}\n{TOKEN[20:]}"}, "AWS_SESSION_TOKEN has a line break"),
        ({"AWS_ACCESS_KEY_ID": f"{KEY_ID}\u2026"}, "AWS_ACCESS_KEY_ID has a line break or a special character"),
        ({"AWS_CREDENTIAL_EXPIRATION": "soon"}, "soon"),
    ],
)
def test_a_wrong_variable_is_named(s3, monkeypatch, variables, expected):
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    status, message = fail(connect)
    assert status == ExitStatus.USAGE
    assert expected in message
    assert_hidden(message)


@pytest.mark.parametrize(
    ("content", "expected"),
    [
        (KEYS, "needs a line such as [default] before line 1"),
        (f"Access key ID,Secret access key\n{KEY_ID},{SECRET}", "before line 1"),
        (f"[default]\naws_access_key_id = {KEY_ID}\n{SECRET}", "NAME = VALUE in line 3"),
        (f"[default]\n{TOKEN}\n{TOKEN}", "repeats a profile or a setting in line 3"),
        (f"[default]\ns3 =\n  {SECRET}", "has an indented line in [default]"),
        (f"[default]\n{KEYS[:-20]}\n  {KEYS[-20:].upper()}", "aws_session_token of the AWS profile has a line break"),
        (f"[default]\n{KEYS}".encode("utf-16-le"), "is not text; save it as UTF-8"),
        (f"[default]\n{KEYS}\ns3 =\n  addressing_style = dns", "s3.addressing_style of the AWS profile must be"),
    ],
    ids=range(8),
)
def test_a_wrong_file_is_explained_without_its_lines(s3, give_file, content, expected):
    give_file(FILES[0], content)
    status, message = fail(connect)
    assert status == ExitStatus.USAGE
    assert expected in message
    assert_hidden(message)


def echo(exchange):
    forms = [*exchange.headers.values(), SECRET, quote(TOKEN, safe=""), TOKEN[:15]]
    exchange.refuse(503, KEY_ID, " ".join(each for each in forms if not each.startswith("Boto")))


@pytest.mark.parametrize("source", ["variables", "file", "process"])
def test_credentials_that_a_server_echoes_are_hidden(s3, give_file, monkeypatch, caplog, source):
    caplog.set_level("DEBUG", "sharedlogkv")
    monkeypatch.setenv("AWS_MAX_ATTEMPTS", "2")
    if source == "variables":
        monkeypatch.setenv("AWS_SESSION_TOKEN", TOKEN)
    else:
        output = json.dumps({"Version": 1, "AccessKeyId": KEY_ID, "SecretAccessKey": SECRET, "SessionToken": TOKEN})
        settings = KEYS if source == "file" else f"credential_process = 'echo' '{output}'"
        give_file(FILES[1], f"\ufeff[default]\n{settings}")
    s3.faults["PutObject"] = [echo] * 2
    message = fail(save)[1]
    assert "Credential=***/" in message
    assert "retrying" in caplog.text
    assert_hidden(message + caplog.text)


def test_the_output_of_a_failing_credential_process_is_hidden(s3, give_file):
    give_file(FILES[1], f"[default]\ncredential_process = '{sys.executable}' -Sc 'raise SystemExit(\"{SECRET}\")'")
    status, message = fail(connect)
    assert (status, "credential_process gave no credentials" in message) == (ExitStatus.ACCESS_DENIED, True)
    assert_hidden(message)


def test_a_role_logs_in_with_a_saved_token_and_its_credentials_are_hidden(s3, give_file, monkeypatch):
    def log_in(exchange):
        assert dict(parse_qsl(exchange.body.decode()))["WebIdentityToken"] == "the-pod's-identity"
        keys = f"<AccessKeyId>{KEY_ID}</AccessKeyId><SecretAccessKey>{SECRET}</SecretAccessKey>"
        keys += f"<SessionToken>{TOKEN}</SessionToken><Expiration>2999-01-01T00:00:00Z</Expiration>"
        result = f"{exchange.operation}Result"
        exchange.answer(200, f"<Response><{result}><Credentials>{keys}</Credentials></{result}></Response>")

    def refuse_login(exchange):
        error = "<Code>InvalidIdentityToken</Code><Message>the-pod's-identity is unknown</Message>"
        exchange.answer(400, f"<ErrorResponse><Error>{error}</Error></ErrorResponse>")

    give_file(FILES[0], "")
    give_file("AWS_WEB_IDENTITY_TOKEN_FILE", "the-pod's-identity\n")
    monkeypatch.setenv("AWS_ROLE_ARN", "arn:aws:iam::123456789012:role/backups")
    s3.faults = {"AssumeRoleWithWebIdentity": [log_in], "PutObject": [refuse(400, "Bad", f"{KEY_ID} {TOKEN}")]}
    assert fail(save)[1].endswith("PutObject got Bad: *** ***")
    s3.faults["AssumeRoleWithWebIdentity"] = [refuse_login] * 10
    status, message = fail(save)
    assert (status, message.endswith("InvalidIdentityToken: *** is unknown")) == (ExitStatus.ACCESS_DENIED, True)


@pytest.mark.parametrize("password", ["hunter2", "hunter2%2F", "hunter2@x"])
@pytest.mark.parametrize("variable", ["AWS_ENDPOINT_URL", "http_proxy"])
def test_the_password_of_an_endpoint_or_a_proxy_is_hidden(s3, monkeypatch, variable, password):
    monkeypatch.setenv("AWS_MAX_ATTEMPTS", "1")
    monkeypatch.setenv(variable, s3.endpoint.replace("//", f"//ann:{password}@"))
    s3.faults["PutObject"] = [lambda each: each.refuse(407, "Proxy", each.headers.get("Proxy-Authorization", ""))]
    assert fail(save)[1].endswith("got Proxy: Basic ***" if variable == "http_proxy" else "got Proxy")


def test_the_password_in_an_invalid_proxy_url_is_hidden(s3, monkeypatch):
    monkeypatch.setenv("http_proxy", "http://localhost:hunter2/x@127.0.0.1:1")
    assert "hunter2" not in fail(save)[1]


def test_a_url_with_credentials_is_refused_and_not_shown(s3):
    status, message = fail(connect().list_files, f"s3://{KEY_ID}:{SECRET}@bucket/folder/")
    assert (status, s3.seen) == (ExitStatus.USAGE, [])
    assert_hidden(message)
