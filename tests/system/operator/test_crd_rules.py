"""The CRD's validation on a real API server: accepted specs, refused specs and the error messages."""

import pytest

from sharedlogkv_operator.core.model.resource import parse_resource
from tests.support.cluster.kubectl import Cluster
from tests.support.cluster.kubernetes import build_store
from tests.system.operator.crd_specs import (
    FULL_TEMPLATE,
    NODE_TERM,
    Manifest,
    sasl,
    try_create,
    with_kafka,
    with_servers,
    with_template,
    with_topic,
    with_user,
)
from tools.environment import Environment

pytestmark = pytest.mark.asyncio
LONG_NAME = "a" * 52
ROLE: Manifest = {"roleArn": "arn:aws:iam::123456789012:role/team/prices"}
PROVIDER = "projects/1/locations/global/workloadIdentityPools/pool/providers/cluster"
GKE = "identitynamespace:p.svc.id.goog:https://container.googleapis.com/v1/projects/p/locations/l/clusters/c"
AUDIENCE: Manifest = {"audience": "api://AzureADTokenExchange"}
ASSERTION: Manifest = {"tokenUrl": "https://a", "clientAssertion": AUDIENCE}
PROPERTIES: Manifest = {"clientPropertiesSecretRef": {"name": "kafka"}}


def with_bearer(**fields: object) -> Manifest:
    return with_kafka(tls={}, sasl={"mechanism": "OAUTHBEARER", **fields}) | with_template(serviceAccountName="prices")


def with_google(provider: str) -> Manifest:
    return with_bearer(google={"workloadIdentityProvider": provider, "serviceAccountEmail": "a@p.example"})


ACCEPTED: dict[str, Manifest] = {
    "a rollout without additional pods": {
        "rollout": {"maxSurge": 0, "maxUnavailable": "25%", "progressDeadlineSeconds": "2m"}
    },
    "a disruption budget": {"disruptionBudget": {"maxUnavailable": 0}},
    "inherited metadata": {"inheritedMetadata": {"labels": {"team": "a"}, "annotations": {"a.example/b": "c d"}}},
    "a ceiling for the memory": {"autoscaling": {"maxMemory": "1.5 GiB"}},
    "two IP families": {"service": {"ipFamilyPolicy": "requireDualStack", "ipFamilies": ["ipv6", "IPv4"]}},
    "the zone of the client": {"service": {"trafficDistribution": "PreferSameZone"}},
    "a scheduler and a user namespace": with_template(schedulerName="packer.example", hostUsers=False),
    "one broker": with_servers("kafka:9092"),
    "three brokers": with_servers("kafka-0.kafka.svc:9092,kafka-1.kafka.svc:9092,10.0.0.1:9093"),
    "the lowest and the highest port": with_servers("a:1,b:9,c:10000,d:59999,e:65535"),
    "brokers at IPv6 addresses": with_servers(
        "[fd00::1]:9092,[::ffff:10.0.0.1]:9092,kafka:9092,[1:2:3:4:5:6:7:8]:9092"
    ),
    "brokers as people type them": with_servers("a:1, b PLAINTEXT://c:2,\n[fd00::1],"),
    "a prefix with its settings": with_kafka(bootstrapServers="SASL_SSL://a:9093", tls={}, sasl=sasl("scram-sha-512")),
    "an endpoint without a scheme": with_kafka(tls={}, sasl=sasl("oauthbearer", oauth={"tokenUrl": "a:8443/token"})),
    "words in other letter cases": {"writeMode": "readonly", "tls": {"mode": "ENABLED", "dnsNames": ["a"]}},
    "an origin with a slash": {"access": {"corsOrigins": ["https://App.example/"]}},
    "a user with a generated Secret": with_user(tokenSecretRefs=[], secretName="shop-store"),
    "a client id": with_template(env=[{"name": "SLKV_REPLICA_KAFKA_CLIENT_ID", "value": "shop"}]),
    "the size of the history": with_template(env=[{"name": "SLKV_REPLICA_HISTORY_BYTES", "value": "64Mi"}]),
    "durations of the autoscaler": {"autoscaling": {"catchUpSeconds": "1h30m", "maxBrokerEgressBytesPerSecond": "1MB"}},
    **{f"the lease {text}": {"leader": {"leaseSeconds": text}} for text in ("60", "1m", "2.5S", "2000ms")},
    **{f"the lag {lag!r}": {"reads": {"maxLagSeconds": lag}} for lag in ("500ms", "1m30s", "1.5m", "0.5", "1h", 2)},
    **{f"the size {text}": {"maxBytes": text} for text in ("1Mi", "4Gi", "64MB", "1.5 gib", "2000kb", "1024Ki")},
    "TLS by the system's authorities": with_kafka(tls={}),
    "an open store without TLS": {"access": {"mode": "Open"}, "tls": {"mode": "Disabled"}},
    "a browser's origin": {"access": {"corsOrigins": ["http://localhost:3000"]}, "tls": {"dnsNames": ["*.a.example"]}},
    "a user with a certificate": {
        **with_user(commonNames=["shop"], rules=[{"prefix": "", "actions": ["monitor"]}], limits={"connections": 1}),
        "tls": {"secretRef": {"name": "server"}, "clientCASecretRef": {"name": "ca"}},
    },
    "TLS, with everything from Secrets": with_kafka(
        tls={"caSecretRef": {"name": "ca", "key": "ca.crt"}, "clientCertificateSecretRef": {"name": "my.user"}}
    ),
    "SASL PLAIN within TLS": with_kafka(tls={}, sasl=sasl("PLAIN")),
    "OAUTHBEARER": with_kafka(tls={}, sasl=sasl("OAUTHBEARER", oauth={"tokenUrl": "https://[::1]:8443/a?b=c"})),
    "IAM": with_bearer(awsIam=ROLE | {"region": "us-gov-west-1"}),
    **{f"Google by {name}": with_google(name) for name in (PROVIDER, f"//iam.googleapis.com/{PROVIDER}", GKE)},
    "a token with extensions": with_bearer(serviceAccountToken=AUDIENCE, extensions={"identityPoolId": "p-1,p-2"}),
    "an assertion without a client id": with_bearer(oauth=ASSERTION),
    "an audience of access tokens": with_bearer(oauth={**ASSERTION, "audience": "https://kafka.example/"}),
    "a client assertion": with_bearer(username="client", oauth=ASSERTION),
    "client.properties": with_kafka(bootstrapServers="SASL_SSL://a:9093", **PROPERTIES),
    "SCRAM without TLS": with_kafka(sasl=sasl("SCRAM-SHA-256")),
    "a user's name with blanks": with_kafka(sasl=sasl("SCRAM-SHA-512", username="CN=a b, O=c")),
    "a topic name": with_topic(name="My_topic.v1-2"),
    "a topic name of 249 characters": with_topic(name="t" * 249),
    "a single copy": with_topic(replicationFactor=1, minInSyncReplicas=1),
    "as many in sync as there are copies": with_topic(replicationFactor=3, minInSyncReplicas=3),
    "declared settings": with_topic(
        declaredConfig={
            "cleanup.policy": "compact",
            "min.insync.replicas": "2",
            "unclean.leader.election.enable": "False",
        }
    ),
    "topic settings": with_topic(config={"segment.ms": "60000", "compression.type": "zstd"}),
    "the topic deleted with the store": with_topic(reclaimPolicy="Delete", allowDataLoss=True),
    "adoption policy Never": with_topic(adoptionPolicy="Never"),
    "adoption policy Always": with_topic(adoptionPolicy="Always"),
    "drift policy Warn": with_topic(driftPolicy="Warn"),
    "a leader": {"writeMode": "Leader"},
    "etcd's API": {"writeMode": "leader", "etcd": {"enabled": True}},
    "a start from a peer": {"writeMode": "leader", "startFrom": "peer"},
    "a start from the log, without a leader": {"writeMode": "Leaderless", "startFrom": "LOG"},
    "no etcd API, without a leader": {"writeMode": "Leaderless", "etcd": {}},
    "the interval of etcd's progress": with_template(
        env=[{"name": "SLKV_REPLICA_ETCD_PROGRESS_SECONDS", "value": "1"}]
    ),
    "leaderless": {"writeMode": "Leaderless"},
    "read only": {"writeMode": "ReadOnly"},
    "the shortest lease": {"leader": {"leaseSeconds": 2}},
    "the longest lease": {"leader": {"leaseSeconds": 60}},
    "linearizable reads": {"reads": {"defaultConsistency": "Linearizable"}},
    "bounded reads": {"reads": {"defaultConsistency": "Bounded", "maxLagSeconds": 0.001}},
    "suspended": {"suspend": True},
    "one replica": {"replicas": 1},
    "a hundred replicas": {"replicas": 100},
    "a size limit": {"maxBytes": 1 << 20},
    "an image": {"image": "registry.example.com/team/sharedlogkv@sha256:0123456789abcdef"},
    "requests within limits": {"resources": {"requests": {"cpu": 1, "memory": "1Gi"}, "limits": {"memory": "1024Mi"}}},
    "a request of zero": {"resources": {"requests": {"cpu": 0}}},
    "only limits": {"resources": {"limits": {"cpu": "0.5"}}},
    "everything about pods": {"podTemplate": FULL_TEMPLATE},
    "no topology constraints": with_template(topologySpreadConstraints=[]),
}


@pytest.mark.parametrize("spec", ACCEPTED.values(), ids=ACCEPTED.keys())
async def test_a_good_spec_is_accepted(cluster: Cluster, environment: Environment, spec: Manifest) -> None:
    status, answer = await try_create(environment, build_store("default", **spec))
    assert status == 201, answer["message"]
    for field, value in spec.items():
        assert includes(answer["spec"][field], value)
    parse_resource({**answer, "metadata": {**answer["metadata"], "resourceVersion": "1"}})  # a dry run has none


def includes(found: object, given: object) -> bool:
    """Return True if `found` contains everything in `given`. It may also contain defaults."""
    if isinstance(found, dict) and isinstance(given, dict):
        return all(key in found and includes(found[key], value) for key, value in given.items())
    return found == given


REFUSED: dict[str, tuple[Manifest, str]] = {
    "a rollout that can't replace a pod": ({"rollout": {"maxSurge": "0%"}}, "needs a rollout.maxUnavailable above 0"),
    "a new word in another letter case": ({"service": {"trafficDistribution": "prefersamezone"}}, "supported values"),
    "a scheduler with a blank": (with_template(schedulerName="my packer"), "podTemplate.schedulerName"),
    "a budget above 100%": ({"disruptionBudget": {"maxUnavailable": "101%"}}, "disruptionBudget.maxUnavailable"),
    "an inherited label of the operator": (
        {"inheritedMetadata": {"labels": {"sharedlog.dev/store": "a"}}},
        "may not set",
    ),
    "an inherited annotation of Kubernetes": (
        {"inheritedMetadata": {"annotations": {"deployment.kubernetes.io/revision": "1"}}},
        "may not set",
    ),
    "no kafka": ({"kafka": None}, "spec.kafka"),
    "no brokers": ({"kafka": {}}, "spec.kafka.bootstrapServers: Required value"),
    "a port without a colon": (with_servers("kafka 9092"), "a port follows its host after a colon"),
    "a prefix with SSL, without TLS": (with_servers("SSL://a:9093"), "needs tls"),
    "a prefix with SASL, without SASL": (with_servers("sasl_plaintext://a:9093"), "needs sasl"),
    "SASL plain in lower case, without TLS": (with_kafka(sasl=sasl("plain")), "PLAIN needs tls"),
    "delete in lower case, by mistake": (with_topic(reclaimPolicy="delete"), "needs topic.allowDataLoss true"),
    "a short lease as text": ({"leader": {"leaseSeconds": "1500ms"}}, "shorter lease can expire"),
    "a long lease as text": ({"leader": {"leaseSeconds": "1m1s"}}, "must be from 2 to 60"),
    "minutes or months": ({"leader": {"leaseSeconds": "1M"}}, "should match"),
    "a word as a duration": ({"leader": {"leaseSeconds": "soon"}}, "should match"),
    "a short overlap as text": ({"tls": {"caOverlapSeconds": "9"}}, "must be from 10s to"),
    **{
        f"the lag {lag!r}": ({"reads": {"maxLagSeconds": lag}}, "spec.reads.maxLagSeconds")
        for lag in ("2h", "1M", "3601", "soon", 3601, -0.5, True, [1], {"a": 1})
    },
    "a small size as text": ({"maxBytes": "1MB"}, "must be at least 1Mi"),
    "a size in thousandths": ({"maxBytes": "64m"}, "should match"),
    "port 0": (with_servers("a:0"), "should match"),
    "port 65536": (with_servers("a:65536"), "should match"),
    "port 99999, of the second broker": (with_servers("a:1,b:99999"), "should match"),
    "a port of six digits": (with_servers("a:655350"), "should match"),
    "an IPv6 address without brackets": (with_servers("fd00::1:9092"), "should match"),
    "a name in brackets": (with_servers("[kafka]:9092"), "should match"),
    "two brokers without a comma": (with_servers("[::1]:1[::2]:2"), "should match"),
    "a URL for a broker": (with_servers("kafka://kafka:9092"), "should match"),
    "too many brokers": (with_servers(",".join(["broker.example.com:9092"] * 50)), "Too long"),
    "SASL PLAIN without TLS": (with_kafka(sasl=sasl("PLAIN")), "PLAIN needs tls"),
    "OAUTHBEARER without TLS": (with_kafka(sasl=sasl("OAUTHBEARER", oauth={"tokenUrl": "https://a"})), "needs tls"),
    "OAUTHBEARER without an endpoint": (with_kafka(tls={}, sasl=sasl("OAUTHBEARER")), "sasl.oauth must be set"),
    "OAuth with SCRAM": (with_kafka(sasl=sasl("SCRAM-SHA-512", oauth={"tokenUrl": "https://a"})), "with no other"),
    **{
        f"the OAuth endpoint {url}": (
            with_kafka(tls={}, sasl=sasl("OAUTHBEARER", oauth={"tokenUrl": url})),
            "https URL",
        )
        for url in ("http://a/token", "https://user:password@a/token", "https://a/#b")
    },
    "two sources of tokens": (with_bearer(awsIam=ROLE, serviceAccountToken=AUDIENCE), "exactly one of"),
    "IAM without a service account": (
        {"kafka": with_bearer(awsIam=ROLE)["kafka"]},
        "needs podTemplate.serviceAccountName",
    ),
    "IAM with a user": (with_bearer(awsIam=ROLE, username="a"), "remove username"),
    "IAM with a role's name": (with_bearer(awsIam={"roleArn": "prices"}), "roleArn must have the form"),
    "IAM with a zone": (with_bearer(awsIam=ROLE | {"region": "eu-west-1a"}), "must be an AWS region"),
    "Google with a pool": (with_google(PROVIDER.partition("/providers")[0]), "must have the form"),
    "a client secret without a client id": (
        with_bearer(oauth={"tokenUrl": "https://a"}, passwordSecretRef={"name": "a"}),
        "username: Required value",
    ),
    "an assertion with a secret": (with_bearer(**sasl("OAUTHBEARER", oauth=ASSERTION)), "remove passwordSecretRef"),
    "an empty audience": (with_bearer(serviceAccountToken={"audience": ""}), "should match"),
    "extensions with SCRAM": (with_kafka(sasl=sasl("SCRAM-SHA-512", extensions={"a": "b"})), "with no other"),
    "an extension in Java's form": (
        with_bearer(serviceAccountToken=AUDIENCE, extensions={"extension_logicalCluster": "a"}),
        "write logicalCluster",
    ),
    "client.properties with tls": (with_kafka(tls={}, **PROPERTIES), "remove tls and sasl"),
    "an unsupported mechanism": (with_kafka(tls={}, sasl=sasl("GSSAPI")), "Unsupported value"),
    "SASL without a password": (
        with_kafka(sasl={"mechanism": "SCRAM-SHA-512", "username": "alice"}),
        "passwordSecretRef: Required value",
    ),
    "an inline password": (
        with_kafka(sasl={**sasl("SCRAM-SHA-512"), "password": "hush"}),
        'unknown field "spec.kafka.sasl.password"',
    ),
    "replaced CAs without a Secret": (with_kafka(tls={"trustReplacedCAs": True}), "needs caSecretRef"),
    "a Secret without a name": (with_kafka(tls={"caSecretRef": {}}), "caSecretRef.name: Required value"),
    "a Secret of another namespace": (with_kafka(tls={"caSecretRef": {"name": "other/ca"}}), "should match"),
    "a user's name with a line break": (with_kafka(sasl=sasl("SCRAM-SHA-512", username="a\nb")), "should match"),
    "a topic name that Kafka refuses": (with_topic(name="a/b"), "spec.topic.name"),
    "a topic named dot": (with_topic(name="."), 'topic.name may not be "." or ".."'),
    "a topic named two dots": (with_topic(name=".."), 'topic.name may not be "." or ".."'),
    "a topic name of 250 characters": (with_topic(name="t" * 250), "spec.topic.name: Too long"),
    "an empty topic name": (with_topic(name=""), "spec.topic.name"),
    "no copies": (with_topic(replicationFactor=0), "spec.topic.replicationFactor"),
    "more in sync than copies": (
        with_topic(replicationFactor=2, minInSyncReplicas=3),
        "topic.minInSyncReplicas may not exceed topic.replicationFactor",
    ),
    "one copy, but two in sync by default": (
        {"topic": {"replicationFactor": 1}},
        "topic.minInSyncReplicas may not exceed topic.replicationFactor",
    ),
    "cleanup.policy": (with_topic(config={"cleanup.policy": "delete"}), 'cleanup.policy, which is always "compact"'),
    "min.insync.replicas": (with_topic(config={"min.insync.replicas": "1"}), "use topic.minInSyncReplicas"),
    "message.timestamp.type": (
        with_topic(config={"message.timestamp.type": "CreateTime"}),
        'message.timestamp.type, which is always "LogAppendTime"',
    ),
    "unclean.leader.election.enable": (
        with_topic(config={"unclean.leader.election.enable": "true"}),
        "an unclean election loses acknowledged writes",
    ),
    "a declaration without effect": (with_topic(declaredConfig={"segment.ms": "1"}), "use topic.config"),
    "a declaration with a unit": (with_topic(declaredConfig={"min.compaction.lag.ms": "10m"}), "whole numbers"),
    "a declared deletion": (with_topic(declaredConfig={"cleanup.policy": "compact,delete"}), 'needs "compact"'),
    "a setting with a blank": (with_topic(config={"segment ms": "1"}), "must be names of Kafka topic settings"),
    "a setting that is a number": (with_topic(config={"segment.ms": 1}), "must be of type string"),
    "too many settings": (with_topic(config={f"k{i}": "v" for i in range(65)}), "must have at most 64 items"),
    "the topic deleted with the store, by mistake": (
        with_topic(reclaimPolicy="Delete"),
        "topic.reclaimPolicy Delete needs topic.allowDataLoss true",
    ),
    "another adoption policy": (with_topic(adoptionPolicy="Perhaps"), "spec.topic.adoptionPolicy: Unsupported value"),
    "another drift policy": (with_topic(driftPolicy="Ignore"), "spec.topic.driftPolicy: Unsupported value"),
    "another reclaim policy": (with_topic(reclaimPolicy="Recycle"), "spec.topic.reclaimPolicy: Unsupported value"),
    "read only with reclaim policy Delete": (
        {"writeMode": "ReadOnly", **with_topic(reclaimPolicy="Delete", allowDataLoss=True)},
        "must be Retain with writeMode ReadOnly",
    ),
    "another write mode": ({"writeMode": "Anarchy"}, "spec.writeMode: Unsupported value"),
    **{
        f"etcd's API with {mode}": ({"writeMode": mode, "etcd": {"enabled": True}}, "needs writeMode Leader")
        for mode in ("Leaderless", "ReadOnly")
    },
    "a start from a peer, without a leader": (
        {"writeMode": "ReadOnly", "startFrom": "Peer"},
        "startFrom Peer needs writeMode Leader",
    ),
    "a lease that would flap": ({"leader": {"leaseSeconds": 1}}, "shorter lease can expire"),
    "too long a lease": (
        {"leader": {"leaseSeconds": 61}},
        "leader.leaseSeconds must be from 2 to 60",
    ),
    "half a second of lease": ({"leader": {"leaseSeconds": 2.5}}, "spec.leader.leaseSeconds"),
    "another consistency": ({"reads": {"defaultConsistency": "Strong"}}, "spec.reads.defaultConsistency: Unsupported"),
    "no lag at all": ({"reads": {"maxLagSeconds": 0}}, "spec.reads.maxLagSeconds"),
    "no replica": ({"replicas": 0}, "spec.replicas"),
    "too many replicas": ({"replicas": 101}, "spec.replicas"),
    "a size limit that no store could use": ({"maxBytes": 1000}, "spec.maxBytes"),
    "an image with a blank": ({"image": "a b"}, "spec.image"),
    "an empty image": ({"image": ""}, "spec.image"),
    "a quantity that is invalid": ({"resources": {"requests": {"cpu": "much"}}}, "spec.resources.requests.cpu"),
    "a negative number": ({"resources": {"requests": {"cpu": -1}}}, "spec.resources.requests.cpu"),
    "a negative quantity": ({"resources": {"limits": {"memory": "-1Gi"}}}, "spec.resources.limits.memory"),
    "requests beyond limits": (
        {"resources": {"requests": {"memory": "2Gi"}, "limits": {"memory": "1024Mi"}}},
        "resources.requests may not exceed resources.limits",
    ),
    "a reserved label": (
        with_template(labels={"app.kubernetes.io/instance": "x"}),
        "selects pods by these labels",
    ),
    "a label under our prefix": (
        with_template(labels={"sharedlog.dev/store": "x"}),
        "selects pods by these labels",
    ),
    "a label key that is invalid": (with_template(labels={"a b": "x"}), "a key must be a name"),
    "a label value that is invalid": (with_template(labels={"a": "x y"}), "spec.podTemplate.labels"),
    "an annotation key that is invalid": (with_template(annotations={"-a": "x"}), "a key must be a name"),
    "a node selector key that is invalid": (with_template(nodeSelector={"/a": "x"}), "a key must be a name"),
    "a toleration of anything": (with_template(tolerations=[{"value": "x"}]), "without a key needs operator Exists"),
    "a toleration of existence with a value": (
        with_template(tolerations=[{"key": "a", "operator": "Exists", "value": "x"}]),
        "with operator Exists takes no value",
    ),
    "tolerationSeconds with the wrong effect": (
        with_template(tolerations=[{"key": "a", "effect": "NoSchedule", "tolerationSeconds": 1}]),
        "tolerationSeconds needs effect NoExecute",
    ),
    "a toleration by another operator": (with_template(tolerations=[{"key": "a", "operator": "Lt"}]), "operator"),
    "an affinity without a topology key": (
        with_template(affinity={"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [{}]}}),
        "topologyKey: Required value",
    ),
    "an affinity of weight zero": (
        with_template(
            affinity={
                "nodeAffinity": {
                    "preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 0, "preference": NODE_TERM}]
                }
            }
        ),
        "weight",
    ),
    "a constraint without a topology key": (
        with_template(topologySpreadConstraints=[{"maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"}]),
        "topologyKey: Required value",
    ),
    "a constraint of no skew": (
        with_template(
            topologySpreadConstraints=[{"maxSkew": 0, "topologyKey": "a", "whenUnsatisfiable": "DoNotSchedule"}]
        ),
        "maxSkew",
    ),
    "a pull secret without a name": (with_template(imagePullSecrets=[{}]), "name: Required value"),
    "another topic in a variable": (with_template(env=[{"name": "SLKV_REPLICA_LOG", "value": "x"}]), "reserved"),
    "a reserved variable": (with_template(env=[{"name": "SLKV_REPLICA_TOPIC_ID", "value": "x"}]), "reserved"),
    "a reserved volume": (with_template(volumes=[{"name": "replica"}]), "reserved"),
    "a reserved mount": (with_template(volumeMounts=[{"mountPath": "/etc/sharedlogkv/replica"}]), "reserved"),
    "a reserved user": (with_user(name="operator"), "reserved"),
    "a user twice": ({"access": {"users": with_user()["access"]["users"] * 2}}, "Duplicate value"),
    "a user without a credential": (with_user(tokenSecretRefs=None), "a user needs"),
    "a token of another namespace": (with_user(tokenSecretRefs=[{"name": "../../x/secrets/y"}]), "should match"),
    "a token instead of its hash": (with_user(tokenHashes=["hunter2"]), "should match"),
    "a common name without a CA": (with_user(commonNames=["shop"]), "needs tls.clientCASecretRef"),
    "a rule without a prefix": (with_user(rules=[{"actions": ["read"]}]), "prefix: Required value"),
    "monitoring a prefix": (with_user(rules=[{"prefix": "a", "actions": ["monitor"]}]), "needs the empty prefix"),
    "all origins": ({"access": {"corsOrigins": ["*"]}}, "no path or wildcard"),
    "a certificate without TLS": ({"tls": {"mode": "Disabled", "secretRef": {"name": "a"}}}, "need the mode Enabled"),
    "names for a foreign certificate": ({"tls": {"dnsNames": ["a"], "secretRef": {"name": "a"}}}, "has no effect"),
    "a reserved container": (with_template(containers=[{"name": "replica"}]), "reserved"),
    "a class without a load balancer": ({"service": {"loadBalancerClass": "a"}}, "needs the type LoadBalancer"),
    "source ranges without a load balancer": (
        {"service": {"loadBalancerSourceRanges": ["10.0.0.0/8"]}},
        "needs the type LoadBalancer",
    ),
    "an address as a range": ({"service": {"type": "LoadBalancer", "loadBalancerSourceRanges": ["10.0.0.1"]}}, "cidr"),
    "external traffic to a cluster IP": ({"service": {"externalTrafficPolicy": "Local"}}, "needs the type NodePort"),
    "two families in a single stack": ({"service": {"ipFamilies": ["IPv4", "IPv6"]}}, "need the ipFamilyPolicy"),
    "a repeated family": ({"service": {"ipFamilies": ["IPv4", "ipv4"]}}, "may not repeat"),
    "no name server": (with_template(dnsPolicy="None"), "needs dnsConfig.nameservers"),
    "a name as an address": (with_template(hostAliases=[{"ip": "kafka", "hostnames": ["a"]}]), "hostAliases[0].ip"),
    "a ceiling without a unit": ({"autoscaling": {"maxMemory": "1024"}}, "at least 128Mi"),
    "a size limit in a variable": (with_template(env=[{"name": "SLKV_REPLICA_MAX_BYTES", "value": "1Gi"}]), "reserved"),
    "a field of the pod that is not offered": (with_template(hostNetwork=True), "hostNetwork"),
    "a field that does not exist": ({"replica": 3}, "unknown field"),
}


@pytest.mark.parametrize(("spec", "message"), REFUSED.values(), ids=REFUSED.keys())
async def test_a_bad_spec_is_refused_with_the_reason(
    cluster: Cluster, environment: Environment, spec: Manifest, message: str
) -> None:
    status, answer = await try_create(environment, build_store("default", **spec))
    assert status in (400, 422), "it was accepted"
    assert message in answer["message"]


@pytest.mark.parametrize("name", ["a", LONG_NAME, "a-1"])
async def test_a_valid_service_name_is_accepted(cluster: Cluster, environment: Environment, name: str) -> None:
    status, answer = await try_create(environment, build_store("default", name))
    assert status == 201, answer["message"]


@pytest.mark.parametrize(
    ("name", "message"),
    [
        (LONG_NAME + "a", "at most 52 characters"),
        ("1a", "must begin with a letter"),
        ("a.b", "must begin with a letter"),
    ],
)
async def test_an_invalid_service_name_is_refused(
    cluster: Cluster, environment: Environment, name: str, message: str
) -> None:
    status, answer = await try_create(environment, build_store("default", name))
    assert status == 422
    assert message in answer["message"]


@pytest.mark.parametrize(
    ("autoscaling", "message"),
    [
        ({"mode": "Automatic"}, 'supported values: "None", "BuiltIn"'),
        ({"mode": "BuiltIn", "minReplicas": 5, "maxReplicas": 4}, "minReplicas may not exceed autoscaling.maxReplicas"),
        ({"mode": "BuiltIn", "minReplicas": 11}, "minReplicas may not exceed autoscaling.maxReplicas"),
        ({"mode": "BuiltIn", "minReplicas": 0}, "should be greater than or equal to 1"),
        ({"mode": "BuiltIn", "readUtilization": 99}, "should be less than or equal to 95"),
        ({"mode": "BuiltIn", "behavior": {"scaleDown": {"periodSeconds": 0}}}, "greater than or equal to 1"),
    ],
    ids=str,
)
async def test_invalid_autoscaling_settings_are_refused(
    cluster: Cluster, environment: Environment, autoscaling: Manifest, message: str
) -> None:
    manifest = build_store("default")
    manifest["spec"]["autoscaling"] = autoscaling
    status, answer = await try_create(environment, manifest)
    assert status == 422
    assert message in answer["message"]
