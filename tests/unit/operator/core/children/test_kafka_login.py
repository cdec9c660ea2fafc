"""Kafka credentials in the spec, in the replicas' pods and in the operator's client."""

import base64

import pytest

from sharedlogkv.api.reasons import Reason
from sharedlogkv.kafka.login import AwsIam, Google, IdentityToken, Login, OAuthBearer, OAuthClient, Password, Tls
from sharedlogkv_operator.core.children.kafka_settings import parse_applied_kafka_spec
from sharedlogkv_operator.core.children.manifests import build_deployment
from sharedlogkv_operator.core.errors import KafkaRefused
from sharedlogkv_operator.core.model.kafka_login import build_login, describe_missing_acls
from sharedlogkv_operator.core.model.kafka_spec import KafkaSpec
from tests.support.certificates import create_authority, issue
from tests.support.operator.objects import SERVERS, Manifest, build_resource
from tests.support.saved_forms import PEM_FORMS, SAVED_FORMS

CA = create_authority()
CLIENT = issue(CA)
TLS: Manifest = {"tls": {}}
PRIVATE_CA: Manifest = {"tls": {"caSecretRef": {"name": "ca", "key": "ca.crt"}}}
MUTUAL: Manifest = {
    "tls": {"clientCertificateSecretRef": {"name": "user", "certificate": "user.crt", "privateKey": "user.key"}}
}
SASL: Manifest = {
    "sasl": {
        "mechanism": "SCRAM-SHA-512",
        "username": "alice",
        "passwordSecretRef": {"name": "user", "key": "password"},
    }
}
ENDPOINT: Manifest = {"tokenUrl": "https://login", "scope": "a b", "caSecretRef": {"name": "ca", "key": "ca.crt"}}
OAUTH: Manifest = TLS | {"sasl": {**SASL["sasl"], "mechanism": "OAUTHBEARER", "oauth": ENDPOINT}}
ROLE = "arn:aws:iam::123456789012:role/store"
PROVIDER = "projects/1/locations/global/workloadIdentityPools/pool/providers/cluster"
GKE = "identitynamespace:p.svc.id.goog:https://container.googleapis.com/v1/projects/p/locations/l/clusters/c"
EMAIL = "store@p.example"


def bearer(**fields: object) -> Manifest:
    return TLS | {"sasl": {"mechanism": "OAUTHBEARER", **fields}}


def google(provider: str) -> Manifest:
    return bearer(google={"workloadIdentityProvider": provider, "serviceAccountEmail": EMAIL})


IDENTITIES = {
    "iam": (bearer(awsIam={"roleArn": ROLE, "region": "eu-west-1"}), "sts.amazonaws.com", AwsIam("eu-west-1", ROLE)),
    "google": (google(PROVIDER), f"//iam.googleapis.com/{PROVIDER}", Google(PROVIDER, EMAIL)),
    "gke": (google(GKE), "p.svc.id.goog", Google(GKE, EMAIL)),
    "token": (bearer(serviceAccountToken={"audience": "kafka"}), "kafka", IdentityToken()),
    "assertion without a client id": (
        bearer(oauth={"tokenUrl": "https://login", "audience": "kafka", "clientAssertion": {"audience": "login"}}),
        "login",
        OAuthClient("https://login", None, IdentityToken(), audience="kafka"),
    ),
    "assertion": (
        bearer(username="shop", oauth={"tokenUrl": "https://login", "clientAssertion": {"audience": "login"}}),
        "login",
        OAuthClient("https://login", "shop", IdentityToken()),
    ),
}
WAYS = {
    **{name: kafka for name, (kafka, _, _) in IDENTITIES.items()},
    "extensions": bearer(serviceAccountToken={"audience": "a"}, extensions={"pool": "p-1,p-2", "cluster": "c"}),
    "properties": {"clientPropertiesSecretRef": {"name": "file"}},
    "other properties": {"clientPropertiesSecretRef": {"name": "file", "key": "java.config"}},
    "plain": {},
    "tls": TLS,
    "private": PRIVATE_CA,
    "replaced": {"tls": {**PRIVATE_CA["tls"], "trustReplacedCAs": True}},
    "mutual": MUTUAL,
    "sasl": SASL,
    "oauth": OAUTH,
    "all": PRIVATE_CA | SASL,
}


def pod_of(kafka: Manifest) -> Manifest:
    found: Manifest = deployment_of(kafka)["spec"]["template"]["spec"]
    return found


def deployment_of(kafka: Manifest) -> Manifest:
    resource = build_resource(spec={"kafka": {"bootstrapServers": SERVERS, **kafka}})
    return build_deployment(resource, topic_id="t", owner="c/demo/store", default_image="i")


def secret(**texts: str) -> Manifest:
    return {"data": {key.replace("_", "."): base64.b64encode(text.encode()).decode() for key, text in texts.items()}}


def login(kafka: Manifest, **secrets: Manifest | None) -> Login:
    return build_login(build_resource(spec={"kafka": {"bootstrapServers": SERVERS, **kafka}}).spec.kafka, secrets)


@pytest.mark.parametrize("kafka", WAYS.values(), ids=WAYS.keys())
def test_the_settings_can_be_read_back_from_the_deployment(kafka: Manifest) -> None:
    assert (
        parse_applied_kafka_spec(deployment_of(kafka), SERVERS)
        == build_resource(spec={"kafka": {"bootstrapServers": SERVERS, **kafka}}).spec.kafka
    )


@pytest.mark.parametrize("deployment", [{}, {"spec": {"template": {"spec": {"containers": []}}}}])
def test_a_foreign_deployment_is_read_as_a_plain_connection(deployment: Manifest) -> None:
    assert parse_applied_kafka_spec(deployment, SERVERS) == KafkaSpec(SERVERS)


def test_a_plain_connection_adds_nothing_to_the_pods() -> None:
    pod = pod_of({})
    assert [volume["name"] for volume in pod["volumes"]] == ["replica"]
    assert [mount["name"] for mount in pod["containers"][0]["volumeMounts"]] == ["replica"]
    assert "fsGroup" not in pod["securityContext"]
    assert not [item for item in pod["containers"][0]["env"] if "KAFKA" in item["name"]]


def test_replicas_get_secrets_as_files_and_never_as_variables() -> None:
    pod = pod_of(PRIVATE_CA | SASL)
    (_, volume) = pod["volumes"]
    assert volume["projected"]["defaultMode"] == 0o444
    assert not {"runAsUser", "runAsGroup", "fsGroup"} & set(pod["securityContext"])
    container = pod["containers"][0]
    assert {"name": "kafka", "mountPath": "/etc/sharedlogkv/kafka", "readOnly": True} in container["volumeMounts"]
    told = {item["name"]: item.get("value") for item in container["env"]}
    assert told["SLKV_REPLICA_KAFKA_CA_FILE"] == "/etc/sharedlogkv/kafka/ca.crt"
    assert told["SLKV_REPLICA_KAFKA_SASL_PASSWORD_FILE"] == "/etc/sharedlogkv/kafka/password"
    assert not any("secretKeyRef" in str(item) for item in container["env"])


def test_the_operator_logs_in_with_the_content_of_the_secrets() -> None:
    found = login(PRIVATE_CA | SASL, ca=secret(ca_crt=CA.pem), user=secret(password="pass\n"))
    assert found == Login(Tls(CA.pem), Password("SCRAM-SHA-512", "alice", "pass"))


@pytest.mark.parametrize("name", IDENTITIES)
def test_the_pods_and_the_operator_use_a_token_of_the_same_audience(name: str) -> None:
    kafka, audience, origin = IDENTITIES[name]
    pod = pod_of(kafka)
    (source,) = pod["volumes"][-1]["projected"]["sources"]
    assert source["serviceAccountToken"]["audience"] == audience
    assert pod["automountServiceAccountToken"] is False
    path = f"{pod['containers'][0]['volumeMounts'][-1]['mountPath']}/{source['serviceAccountToken']['path']}"
    assert path in [item.get("value") for item in pod["containers"][0]["env"]]
    assert login(kafka) == Login(Tls(), OAuthBearer(origin))


def test_brokers_without_a_region_in_their_names_need_the_field() -> None:
    with pytest.raises(KafkaRefused, match=r"set awsIam\.region"):
        login(bearer(awsIam={"roleArn": ROLE}))


def test_the_variables_of_a_released_login_keep_their_order() -> None:
    names = [item["name"] for item in pod_of(OAUTH | PRIVATE_CA)["containers"][0]["env"]]
    assert [name.removeprefix("SLKV_REPLICA_KAFKA_") for name in names if "KAFKA" in name] == [
        *("TLS", "SASL_MECHANISM", "SASL_USERNAME", "OAUTH_TOKEN_URL", "OAUTH_SCOPE"),
        *("CA_FILE", "SASL_PASSWORD_FILE", "OAUTH_CA_FILE"),
    ]


def test_a_client_certificate_is_passed_with_its_key() -> None:
    found = login(MUTUAL, user=secret(user_crt=CLIENT.pem, user_key=CLIENT.key_pem))
    assert found == Login(Tls(None, CLIENT.pem, CLIENT.key_pem))


@pytest.mark.parametrize("form", PEM_FORMS)
def test_the_login_is_the_same_for_every_saved_form(form: str) -> None:
    def log_in(form: str) -> Login:
        entries = {"ca.crt": CA.pem, "user.crt": CLIENT.pem, "user.key": CLIENT.key_pem}
        saved = {key: PEM_FORMS[form](text) for key, text in entries.items()}
        saved["password"] = SAVED_FORMS.get(form, str.encode)("hush")
        both = {"data": {key: base64.b64encode(content).decode() for key, content in saved.items()}}
        return login({"tls": PRIVATE_CA["tls"] | MUTUAL["tls"], **SASL}, ca=both, user=both)

    assert log_in(form) == log_in("plain")


@pytest.mark.parametrize(
    ("chain", "key", "message"),
    [
        (CLIENT.key_pem, CLIENT.pem, "user.crt of the Secret user has no certificate, but a block PRIVATE KEY"),
        (CLIENT.pem.replace("MII", "AAA", 1), CLIENT.key_pem, "user.crt of the Secret user has a damaged certificate"),
        (CLIENT.pem, CA.key_pem, "user.key of the Secret user has a key that is not that of the first certificate"),
    ],
    ids=["swapped", "damaged", "another key"],
)
def test_an_unusable_entry_is_named_with_the_cause(chain: str, key: str, message: str) -> None:
    with pytest.raises(KafkaRefused, match=message) as raised:
        login(MUTUAL, user=secret(user_crt=chain, user_key=key))
    assert raised.value.reason is Reason.SECRET_INVALID


def test_a_plain_connection_needs_no_login() -> None:
    assert login({}) == Login()
    assert login(SASL, user=secret(password="p")).protocol == "SASL_PLAINTEXT"


def test_logins_differ_by_password_and_hide_it_in_their_repr() -> None:
    first, second = (login(SASL, user=secret(password=password)) for password in ("hush", "hash"))
    assert first != second
    assert first == login(SASL, user=secret(password="hush"))
    assert "hush" not in repr(first)


@pytest.mark.parametrize(
    ("user", "words"),
    [
        (None, "there is no Secret user"),
        ({}, "the Secret user has no entry password"),
        (secret(passwd="p"), "the Secret user has no entry password"),
        (secret(password=""), "the Secret user has no entry password"),
        ({"data": {"password": "/w=="}}, "the entry password of the Secret user is not text"),
    ],
)
def test_the_error_names_an_invalid_secret(user: Manifest | None, words: str) -> None:
    with pytest.raises(KafkaRefused, match=words) as caught:
        login(SASL, user=user)
    assert caught.value.reason is Reason.SECRET_INVALID


def test_the_command_that_grants_missing_acls_is_quoted_for_a_shell() -> None:
    text = describe_missing_acls(
        Login(sasl=Password("PLAIN", "o'hara", "p")), ["Read", "Write"], topic="t", servers="kafka:9092"
    )
    assert text.startswith("User:o'hara needs the ACL Read and Write on topic t: kafka-acls.sh")
    assert """--allow-principal 'User:o'"'"'hara' --operation Read --operation Write --topic t""" in text
    assert "our Kafka user needs the ACL Read" in describe_missing_acls(Login(), ["Read"], topic="t", servers="k")


def test_a_role_is_told_the_actions_of_its_policy_instead_of_acls() -> None:
    text = describe_missing_acls(login(IDENTITIES["iam"][0]), ["Read", "Create"], topic="t", servers="k")
    assert text.startswith(f"the role {ROLE} needs kafka-cluster:ReadData and kafka-cluster:CreateTopic on topic t")


def test_the_client_secret_is_hidden_and_its_rotation_makes_another_login() -> None:
    first, second = (login(OAUTH, ca=secret(ca_crt=CA.pem), user=secret(password=text)) for text in ("hush", "new"))
    assert first != second
    assert "hush" not in repr(first)


@pytest.mark.parametrize("kafka", [bearer(), bearer(username="shop", oauth={"tokenUrl": "https://login"})])
def test_a_login_that_an_older_crd_has_cut_short_is_refused(kafka: Manifest) -> None:
    spec = build_resource(spec={"kafka": {"bootstrapServers": SERVERS, **kafka}}).spec.kafka
    with pytest.raises(KafkaRefused, match="upgrade the CRD and the operator"):
        build_login(spec, {})
