"""The syntax of a `client.properties`, its settings of SASL, and the messages about settings that can't be honoured."""

import ssl
from contextlib import suppress

import javaproperties
import pytest
from hypothesis import given
from hypothesis import strategies as st

from sharedlogkv.inputs.files import UnusableFile
from sharedlogkv.kafka.login import GivenToken, Login, OAuthClient, Password, SignedAssertion, Tls
from tests.support.certificates import create_authority
from tests.support.client_properties import parse, refuse

SCRAM = "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\n"
USER = f"{SCRAM}sasl.username=shop\n"
GOOD = f"{USER}sasl.password=s3cret\n"
JAAS = f"{SCRAM}sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required "
OAUTH = "security.protocol=SASL_SSL\nsasl.mechanism=OAUTHBEARER\n"
ENDPOINT = f"{OAUTH}sasl.oauthbearer.token.endpoint.url=https://login.example/token\n"
MODULE = "sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required "
CLIENT = f"{ENDPOINT}{MODULE}clientId=shop clientSecret=s3cret "
IAM = "security.protocol=SASL_SSL\nsasl.mechanism=AWS_MSK_IAM\nsasl.jaas.config=x.IAMLoginModule required "


@pytest.mark.parametrize(
    ("text", "password"),
    [
        (USER + r"sasl.password=a\nb\\c\u00e4", r"a\nb\\c\u00e4"),
        (USER + "sasl.password=ends with\\\nsession.timeout.ms=1", "ends with\\"),
        (USER + "sasl.password=ends with\\", "ends with\\"),
        (USER + "sasl.password=a\\\n#b\\\n  c.d=e", "a#bc.d=e"),
        (USER + 'sasl.password="a"', '"a"'),
        (USER + "sasl.password==a#b ; c=", "=a#b ; c="),
        (USER + "sasl.password=first\nsasl.password=second", "second"),
        (USER + "bootstrap.servers=kafka\\:9092\nsasl.password=a\\=\\\\", "a=\\"),
        (USER + "sasl.password=x<abc>{def}${g}", "x<abc>{def}${g}"),
        (USER + "sasl.password=pä€", "pä€"),
        (f"{USER}sasl.password=pä".encode("latin-1"), "pä"),
        (JAAS + r'username=shop password="a\\"b\\\\c\u00e4\\101";', 'a"b\\cäA'),
        (JAAS + """/* old */ username = 'shop' password=' a;"//b ' ; // new""", ' a;"//b '),
        (JAAS + "username=shop password=123-a_b$;", "123-a_b$"),
        (JAAS + r'username=shop password="a\\\\b";' + "\nsasl.password=a\\b", "a\\b"),
    ],
)
def test_a_password_is_read_as_its_own_client_reads_it(text: str | bytes, password: str) -> None:
    assert parse(text).login.sasl == Password("SCRAM-SHA-512", "shop", password)


@given(st.text("\\\"'=:;#!/ \t\n\r0nuä€😀", min_size=1))
def test_any_password_survives_both_layers_of_javas_escapes(password: str) -> None:
    quoted = password.translate({ord("\\"): "\\\\", ord('"'): '\\"', ord("\n"): "\\n", ord("\r"): "\\r"})
    config = f'ScramLoginModule required username="shop" password="{quoted}";'
    assert parse(SCRAM + javaproperties.dumps({"sasl.jaas.config": config})).login.sasl.password == password


@given(st.sampled_from([GOOD, JAAS, CLIENT, IAM, ENDPOINT]), st.text("\\u0d8\"'=;:/* \na.", max_size=12))
def test_a_damaged_file_causes_no_other_error(start: str, rest: str) -> None:
    with suppress(UnusableFile):
        assert parse(start + rest).login.protocol == "SASL_SSL"


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("# nothing\n", "has no settings"),
        (GOOD.encode("utf-16-le"), "is not text"),
        ('{"sasl.password": "s3cret"}', "no setting of the form name=value in line 1"),
        (f"{USER}sasl.password=wrapped\ns3cret==", "no setting of the form name=value in line 5"),
        (JAAS + r'username=a password="s3cret\user";', "invalid escape \\u in line 3"),
        (JAAS + r'username=a password="s3cret\ud800";', "invalid escape \\u in line 3"),
        ("bootstrap.servers=shop:s3cret@kafka:9092", "line 1: bootstrap.servers must have the form"),
        ("bootstrap.servers={YOUR.HOST}:9093", "line 1: bootstrap.servers still has a placeholder"),
        ('security.protocol="SSL"', "line 1: security.protocol has quotation marks around its value"),
        ("security.protocol=TLS", "line 1: security.protocol must be one of"),
        ("sasl.password=s3cret", "line 1: sasl.password has no effect without"),
        ("KAFKA_SECURITY_PROTOCOL=SSL", "line 1: KAFKA_SECURITY_PROTOCOL has no effect without"),
        ("acks=1\nsecurity.protcol=SSL", "line 2: security.protcol is unknown; did you mean security.protocol?"),
        ("security.protocol=SASL_SSL", "line 1: security.protocol needs sasl.mechanism, whose default, Kerberos"),
        (f"{GOOD}sasl.mechanism=GSSAPI", "line 5: sasl.mechanism is Kerberos"),
        (f"{GOOD}sasl.mechanism=PLAIN\nsecurity.protocol=SASL_PLAINTEXT", "line 6: security.protocol must be SASL_SSL"),
        (f"{GOOD}ssl.endpoint.identification.algorithm=", "line 5: ssl.endpoint.identification.algorithm switches"),
        (f"{GOOD}ssl.endpoint.identification.algorithm=none", "verification of host names off"),
        (f"{GOOD}enable.ssl.certificate.verification=false", "verification of certificates off"),
        (f"{GOOD}ssl.cipher.suites=TLS_AES_256_GCM_SHA384", "line 5: ssl.cipher.suites is not supported"),
        (f"{GOOD}ssl.trustore.location=a", "did you mean ssl.truststore.location?"),
        (f"{GOOD}sasl.login.callback.handler.class=com.example.Vault", "handler.class names Java code"),
        (USER, "line 2: sasl.mechanism needs a password"),
        (USER + "sasl.password={{ CLUSTER_API_SECRET }}", "line 4: sasl.password still has a placeholder"),
        (JAAS + "username=a password='<your password>';", "line 3: the option password of sasl.jaas.config still has"),
        (JAAS + 'username=a password="${file:/s3cret:password}";', "refers to a config provider"),
        (JAAS + 'username=a\npassword="s3cret";', "line 3: sasl.jaas.config must end with a semicolon"),
        (JAAS + 'username=a password="s3cret;', "has a quotation mark that is not closed"),
        (JAAS + "username=a password=\u201cs3cret\u201d;", "typographic quotation marks"),
        (JAAS + "username=a password=my s3cret;", "must have the form"),
        (JAAS + "username=a password=s3cret; Other required;", "has several login modules"),
        (JAAS + "username=a password=s3cret tokenauth=true;", "the option tokenauth of sasl.jaas.config asks for"),
        (JAAS + "username=a password=s3cret;\nsasl.password=s3cret2", "line 4: sasl.password differs from the option"),
        (f"{SCRAM}sasl.jaas.config=com.sun.Krb5LoginModule required;", "has a login module that is not supported"),
        (IAM + "awsRoleArn=s3cret;", "the option awsRoleArn of sasl.jaas.config must be the ARN"),
        (IAM + "awsRoleSecretAccessKey=s3cret;", "the option awsRoleSecretAccessKey of sasl.jaas.config is not"),
        (IAM + "awsMskRegionProvider=s3cret;", "awsMskRegionProvider of sasl.jaas.config names Java code"),
        (f"{GOOD}ssl.enabled.protocols=TLSv1.3", "line 5: ssl.enabled.protocols is not supported"),
        (OAUTH, "line 2: sasl.mechanism needs sasl.oauthbearer.token.endpoint.url"),
        (ENDPOINT, "needs a client secret or a client assertion"),
        (f"{ENDPOINT}sasl.oauthbearer.client.secret=s3cret", "needs the client id"),
        (CLIENT.replace("https://", "http://") + ";", "line 3: sasl.oauthbearer.token.endpoint.url must be an https"),
        (CLIENT.replace("https://", "https://a:s3cret@") + ";", "must be an https URL without a user"),
        (CLIENT + "extension_auth=s3cret;", "the option extension_auth of sasl.jaas.config is no SASL extension"),
        (CLIENT + ";\nsasl.oauthbearer.extensions=s3cret", "must have the form name=value"),
        (CLIENT + "oauth.refresh.token=s3cret;", "tokens come from the grant client_credentials"),
        (CLIENT + ";\nsasl.oauthbearer.jwt.retriever.class=a.oauthbearer.JwtBearerJwtRetriever", "from the grant"),
        (CLIENT + "grant_type=s3cret;", "the option grant_type of sasl.jaas.config is unknown"),
        (f"{OAUTH}sasl.oauthbearer.token.endpoint.url=file:/run/token", "url can't be used: token is missing"),
    ],
)
def test_a_setting_that_cannot_be_honoured_is_named_without_its_value(text: str | bytes, words: str) -> None:
    assert words in refuse(text)


def test_all_problems_are_reported_together_and_each_once() -> None:
    text = "bootstrap.servers={{ ENDPOINT }}\n" + SCRAM + "sasl.username={{ KEY }}\nsasl.password={{ SECRET }}\nssl.x=1"
    assert [line.split(":")[0] for line in refuse(text).splitlines()] == [
        f"client.properties, line {number}" for number in (1, 4, 5, 6)
    ]


def test_harmless_settings_of_security_are_ignored() -> None:
    harmless = {
        "ssl.endpoint.identification.algorithm": "HTTPS",
        "ssl.enabled.protocols": "TLSv1.2,TLSv1.3",
        "ssl.keystore.location": "",
        "sasl.kerberos.service.name": "kafka",
        "sasl.login.refresh.window.factor": "0.5",
        "config.providers": "file",
        "client.id": "${HOSTNAME}",
    }
    properties = parse(GOOD + "".join(f"{name}={value}\n" for name, value in harmless.items()))
    assert (properties.login, properties.client_id, properties.ignored) == (parse(GOOD).login, None, tuple(harmless))


@pytest.mark.parametrize(
    ("start", "rest"),
    [
        (IAM + 'awsRoleArn="arn:aws:iam::123456789012:role/a" ', 'awsStsRegion="<region>";'),
        (CLIENT, 'oauth.max.token.expiry.seconds="-1";'),
        (CLIENT, "oauth.include.accept.header=never;"),
        (CLIENT, ";\nsasl.oauthbearer.header.urlencode=${ENCODE}"),
    ],
)
def test_an_unusable_value_of_a_dispensable_setting_is_listed_as_ignored(start: str, rest: str) -> None:
    properties = parse(start + rest)
    assert (properties.login, len(properties.ignored)) == (parse(f"{start};").login, 1)


@pytest.mark.parametrize("name", ["ssl.truststore.location", "ssl.ca.location"])
def test_a_der_certificate_is_not_taken_for_a_key_store(name: str) -> None:
    pem = create_authority().pem
    assert parse(f"{GOOD}{name}=ca.cer", {"ca.cer": ssl.PEM_cert_to_DER_cert(pem)}).login.tls == Tls(pem)


def test_the_protocol_decides_which_settings_count() -> None:
    properties = parse(f"{GOOD}security.protocol=SSL\nsasl.mechanism=GSSAPI")
    assert properties.login == Login(Tls())
    assert properties.ignored == ("sasl.username", "sasl.password", "sasl.mechanism")
    assert parse("bootstrap.servers=a, [::1]:1").login == Login()


def test_a_stray_part_of_a_secret_is_not_shown_as_an_ignored_setting() -> None:
    assert parse(f"{GOOD}Xs3cret=Y").ignored == ("line 5",)


@pytest.mark.parametrize(
    "setting",
    [
        "sasl.oauthbearer.token.endpoint.url=file:///run/my%20token",
        "sasl.oauthbearer.token.endpoint.url=file:/run/my token",
        MODULE + 'oauth.access.token.location="/run/my token";',
        MODULE + 'oauth.access.token="a.b.c";',
    ],
)
def test_a_token_comes_from_a_file(setting: str) -> None:
    assert parse(OAUTH + setting, {"my_token": "a.b.c\r\n"}).login.sasl.origin == GivenToken("a.b.c")


@pytest.mark.parametrize(
    "setting", ["sasl.oauthbearer.assertion.file=/run/jwt", MODULE + 'oauth.client.assertion.location="/run/jwt";']
)
def test_a_client_assertion_comes_from_a_file(setting: str) -> None:
    origin = parse(ENDPOINT + setting, {"jwt": "a.b.c"}).login.sasl.origin
    assert origin == OAuthClient("https://login.example/token", None, GivenToken("a.b.c"))


def test_a_client_assertion_is_signed_with_a_key_and_a_template() -> None:
    key = create_authority().key_pem
    settings = ("private.key.file=key", "algorithm=ES256", "claim.aud=a", "claim.exp.seconds=60", "template.file=t")
    text = ENDPOINT + "".join(f"sasl.oauthbearer.assertion.{each}\n" for each in settings)
    files = {"key": key, "t": '{"header": {"kid": "k"}, "payload": {"iss": "i", "aud": "loses"}}'}
    assert parse(text, files).login.sasl.origin.credential == SignedAssertion(key, "ES256", "i", None, "a", "k", 60)
    assert "line 8: sasl.oauthbearer.assertion.template.file must" in refuse(
        text, {**files, "t": '{"payload": {"role": "s3cret"}}'}
    )


def test_a_line_break_in_a_long_value_causes_no_backtracking() -> None:
    text = GOOD + "ssl.enabled.protocols=" + "TLSv1.2," * 1000 + "\\nTLSv1.3"
    assert parse(text).ignored == ("ssl.enabled.protocols",)
