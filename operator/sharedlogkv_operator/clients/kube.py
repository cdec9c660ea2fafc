"""The client of the Kubernetes API server. `KubeClient` is the interface, and `ApiServer` implements it."""

import contextlib
import json
import re
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from http import HTTPStatus
from typing import Final, Protocol

import aiohttp
from kubernetes.aio.client import Configuration
from typing_extensions import override

from sharedlogkv.api import names
from sharedlogkv_operator.clients.cache import Cache, ObjectKey, parse_metadata
from sharedlogkv_operator.clients.kube_connection import create_api_client
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.access.access_file import Issuer
from sharedlogkv_operator.core.children.manifests import REPLICAS_SELECTOR, Manifest
from sharedlogkv_operator.core.errors import ConfigError, KubeRefused, KubeUnavailable
from sharedlogkv_operator.core.json_fields import JsonObject, get_object, get_objects
from sharedlogkv_operator.core.model.resource import Identity
from sharedlogkv_operator.core.topic.topic_conflicts import read_bound_topics, read_pod_topics, read_store_topics
from sharedlogkv_operator.logs import log
from sharedlogkv_operator.metrics import Metrics

CHILD_KINDS: Final[Mapping[str, tuple[str, str]]] = {
    "Deployment": ("apps/v1", "deployments"),
    "Service": ("v1", "services"),
    "NetworkPolicy": ("networking.k8s.io/v1", "networkpolicies"),
    "Secret": ("v1", "secrets"),
    "PodDisruptionBudget": ("policy/v1", "poddisruptionbudgets"),
    "CronJob": ("batch/v1", "cronjobs"),
    "Job": ("batch/v1", "jobs"),
}
"""API version and plural name of each kind of child, except the optional PodMonitor."""

KINDS: Final[Mapping[str, tuple[str, str]]] = {
    **CHILD_KINDS,
    constants.KIND: (constants.API_VERSION, names.PLURAL),
    "EndpointSlice": ("discovery.k8s.io/v1", "endpointslices"),
    "Event": ("v1", "events"),
    "Lease": ("coordination.k8s.io/v1", "leases"),
    "PodMonitor": ("monitoring.coreos.com/v1", "podmonitors"),
    "Pod": ("v1", "pods"),
    "ReplicaSet": ("apps/v1", "replicasets"),
    "ServiceAccount": ("v1", "serviceaccounts"),
}

CLUSTER_ID_PATH: Final = "/api/v1/namespaces/kube-system"
"""This namespace exists as long as the cluster, so its uid identifies the cluster."""


SELF_REVIEW_PATH: Final = "/apis/authentication.k8s.io/v1/selfsubjectreviews"
"""Every user may ask for its own name."""

REQUEST_SECONDS: Final = 10.0
PAGE_LIMIT: Final = 100
"""Objects in one page of a list. With 500, an operator with 1,000 stores needs up to 150 MiB more to start."""

APPLY: Final = "application/apply-patch+yaml"
JSON_PATCH: Final = "application/json-patch+json"
MERGE_PATCH: Final = "application/merge-patch+json"
JSON: Final = "application/json"
KEY_SET: Final = "application/jwk-set+json"

TRANSIENT_STATUSES: Final = frozenset(
    {
        HTTPStatus.UNAUTHORIZED,  # The token may have just been replaced.
        HTTPStatus.REQUEST_TIMEOUT,
        HTTPStatus.CONFLICT,
        HTTPStatus.TOO_MANY_REQUESTS,
    }
)


class KubeClient(Protocol):
    """The operator's access to Kubernetes. A call that fails raises `KubeUnavailable` or `KubeRefused`.

    Reads may come from a cache, and then cost no request. They always show this process's finished writes to stores
    and children. They may lack recent changes by others, and children without the store label.

    `fresh=True` asks the API server. Use it before a step that can't be undone, and never for an idle store.
    """

    async def get_cluster_name(self) -> str:
        """Return the name of this cluster, by which topics name their owner."""
        ...

    async def get_version(self) -> tuple[int, int]:
        """Return the major and minor version of Kubernetes. It is read only once."""
        ...

    async def get_issuer(self) -> Issuer:
        """Return the issuer of service-account tokens, with at least one key. This read is always fresh."""
        ...

    async def get_own_username(self) -> str:
        """Return the name under which the API server knows the operator. It is read only once."""
        ...

    async def get_service_account(self, namespace: str, name: str) -> JsonObject | None:
        """Return the service account, or None if it does not exist. This read is always fresh."""
        ...

    async def get_api_audiences(self, namespace: str, service_account: str) -> Sequence[str]:
        """Return the audiences of the tokens that the API server accepts. They are read only once.

        They are the default audiences of a token request, so this needs the right to request the account's tokens.
        """
        ...

    async def request_token(self, namespace: str, service_account: str, audience: str, *, lifetime_seconds: int) -> str:
        """Return a new token of the service account."""
        ...

    async def get_resource(self, namespace: str, name: str, *, fresh: bool = False) -> JsonObject | None:
        """Return the store, or None if it does not exist."""
        ...

    async def list_resources(
        self, *, topics: Collection[str] = (), require_all: bool = False, fresh: bool = False
    ) -> Sequence[JsonObject]:
        """Return the stores of all served namespaces. `topics` selects them by the name or the id of their topic.

        With `topics` and `fresh`, the cache chooses the stores, so a store that has just got the topic may be missing.
        A namespace that refuses access is skipped. The call fails if all refuse, or with `require_all` if any refuses.
        """
        ...

    async def get_child(self, kind: str, namespace: str, name: str, *, fresh: bool = False) -> JsonObject | None:
        """Return the child, or None if it does not exist."""
        ...

    async def get_secret(self, namespace: str, name: str, *, fresh: bool = False) -> JsonObject | None:
        """Return a Secret that a store owns or refers to, or None if it does not exist."""
        ...

    async def list_secrets(self, namespace: str, selector: str) -> Sequence[JsonObject]:
        """Return the Secrets that match `selector`. This read is always fresh."""
        ...

    async def apply_child(self, manifest: Manifest) -> JsonObject:
        """Apply the manifest on the server, overriding other field managers. Return the child."""
        ...

    async def dry_run_child(self, manifest: Manifest) -> JsonObject:
        """Return the child as `apply_child` would store it, and store nothing."""
        ...

    async def write_secret(self, manifest: Manifest, *, replaces: JsonObject | None) -> JsonObject:
        """Write and return the Secret. `replaces` is the Secret as it was read, or None if it did not exist.

        Raise `KubeUnavailable` if it has changed since then. Keys and tokens are random, and may already be in use.
        """
        ...

    async def delete_child(self, kind: str, namespace: str, name: str, *, uid: str, orphan: bool = False) -> None:
        """Delete the child if it has this uid. With `orphan`, its dependents stay. A missing child is no error."""
        ...

    async def merge_patch(self, kind: str, namespace: str, name: str, patch: JsonObject) -> None:
        """Change a store, a ReplicaSet or a pod by a JSON merge patch (RFC 7386). A missing object is no error.

        Raise `KubeUnavailable` if the patch has a `resourceVersion`, and the object has another one.
        """
        ...

    async def list_pods(self, namespace: str, selector: str, *, fresh: bool = False) -> Sequence[JsonObject]:
        """Return the pods of stores that match `selector`, which has the form `a=b,c=d`."""
        ...

    async def list_topic_pods(self, topic_id: str) -> Sequence[JsonObject]:
        """Return the replicas' pods that use this topic. The cache names their stores, and the pods are read fresh.

        The call fails if a served namespace refuses access.
        """
        ...

    async def list_jobs(self, namespace: str, selector: str) -> Sequence[JsonObject]:
        """Return the Jobs of stores that match `selector`. The list may lack even this process's recent writes."""
        ...

    async def list_replica_sets(self, namespace: str, selector: str) -> Sequence[JsonObject]:
        """Return the ReplicaSets that match `selector`. This read is always fresh."""
        ...

    async def list_endpoint_slices(self, namespace: str, service: str) -> Sequence[JsonObject]:
        """Return the EndpointSlices of a Service. This read is always fresh."""
        ...

    async def annotate_pod(self, namespace: str, name: str, annotations: Mapping[str, str | None]) -> None:
        """Set annotations of a pod. The value None removes an annotation. A missing pod is no error."""
        ...

    async def scale_deployment(self, deployment: JsonObject, replicas: int) -> None:
        """Set `spec.replicas` as the autoscaler's field manager.

        Raise `KubeUnavailable` if the Deployment has changed since `deployment` was read.
        """
        ...

    async def remove_annotation(self, identity: Identity, key: str, *, value: str) -> None:
        """Remove an annotation of the store. Raise `KubeRefused` if it does not have this value."""
        ...

    async def patch_resource(self, identity: Identity, patch: JsonObject) -> JsonObject | None:
        """Apply a JSON merge patch if the version is unchanged. Return the store, or None if it no longer exists."""
        ...

    async def write_status(
        self, identity: Identity, status: Mapping[str, object], *, if_unchanged: bool = False
    ) -> JsonObject | None:
        """Replace the status. Return the store, or None if it no longer exists.

        Raises:
            KubeRefused: the store has another topic now. A delayed write must not take a move back.
            KubeUnavailable: `if_unchanged` is set, and the store has another version.
        """
        ...

    async def write_finalizers(self, identity: Identity, finalizers: Sequence[str]) -> JsonObject | None:
        """Replace the finalizers if the version is unchanged. Return the store, or None if it no longer exists."""
        ...

    async def list_events(self, namespace: str, *, uid: str) -> Sequence[JsonObject]:
        """Return the events of the object with this uid. This read is always fresh."""
        ...

    async def post_event(self, event: Manifest) -> None:
        """Create a core/v1 Event, or increase its count if it exists."""
        ...


class ApiServer(KubeClient):
    """The real API server. It also implements the election's `LeaseClient`."""

    def __init__(
        self,
        configuration: Configuration,
        *,
        metrics: Metrics,
        cache: Cache | None = None,
        namespaces: Sequence[str] = (),
        cluster_name: str = "",
        reload: Callable[[], Awaitable[Configuration]] | None = None,
    ) -> None:
        """Create a client that connects on first use.

        Args:
            configuration: address of the API server, and credentials.
            metrics: counts the requests.
            cache: answers reads that need no request.
            namespaces: the served namespaces; empty for the whole cluster.
            cluster_name: name of the cluster; empty for the uid of the namespace kube-system.
            reload: reads the credentials again after a token was refused.
        """
        self._namespaces: Sequence[str | None] = namespaces or [None]
        self._cluster_name = cluster_name
        self._cache = cache or Cache()
        self._version: tuple[int, int] | None = None
        self._username = ""
        self._api_audiences: Sequence[str] = ()
        self._session = _Session(configuration, metrics=metrics, reload=reload)
        # The Lease has its own connection. So a retry opens a new one, and does not take the next dead one of a pool.
        self._lease_session = _Session(configuration, metrics=metrics, reload=reload)

    @override
    async def get_cluster_name(self) -> str:
        if not self._cluster_name:
            try:
                namespace = await self._session.request("GET", CLUSTER_ID_PATH)
            except KubeRefused as error:
                raise KubeRefused(
                    f"set the operator's clusterName, because its default can't be read: {error}"
                ) from error
            self._cluster_name = parse_metadata(namespace).uid
        return self._cluster_name

    @override
    async def get_version(self) -> tuple[int, int]:
        if self._version is None:
            version = await self._session.request("GET", "/version")
            # Some providers append a plus sign, as in "31+".
            self._version = int(str(version["major"])), int(str(version["minor"]).rstrip("+"))
        return self._version

    @override
    async def get_issuer(self) -> Issuer:
        discovery = await self._session.request("GET", "/.well-known/openid-configuration")
        # The document's jwks_uri may be outside of the cluster. The API server has the same keys.
        key_set = await self._session.request("GET", "/openid/v1/jwks")
        issuer, keys = discovery.get("issuer"), get_objects(key_set, "keys")
        if not issuer or not keys:
            raise KubeUnavailable("the API server names no issuer or no keys of service accounts")
        return Issuer(str(issuer), tuple(keys))

    @override
    async def get_own_username(self) -> str:
        if not self._username:
            review = await self._session.request("POST", SELF_REVIEW_PATH, body={"kind": "SelfSubjectReview"})
            self._username = str(get_object(review, "status", "userInfo")["username"])
        return self._username

    @override
    async def get_service_account(self, namespace: str, name: str) -> JsonObject | None:
        return await self._get(ObjectKey("ServiceAccount", namespace, name))

    @override
    async def get_api_audiences(self, namespace: str, service_account: str) -> Sequence[str]:
        if not self._api_audiences:
            answer = await self._request_token(namespace, service_account, {"expirationSeconds": 600})
            audiences = get_object(answer, "spec").get("audiences")
            if not isinstance(audiences, list) or not audiences:
                raise KubeUnavailable("the API server does not name the audiences of its tokens")
            self._api_audiences = audiences
        return self._api_audiences

    @override
    async def request_token(self, namespace: str, service_account: str, audience: str, *, lifetime_seconds: int) -> str:
        spec = {"audiences": [audience], "expirationSeconds": lifetime_seconds}
        return str(get_object(await self._request_token(namespace, service_account, spec), "status")["token"])

    @override
    async def get_resource(self, namespace: str, name: str, *, fresh: bool = False) -> JsonObject | None:
        return await self._cache.get(ObjectKey(constants.KIND, namespace, name), self._get, fresh=fresh)

    @override
    async def list_resources(
        self, *, topics: Collection[str] = (), require_all: bool = False, fresh: bool = False
    ) -> Sequence[JsonObject]:
        stores: list[JsonObject] = []
        refusals: list[KubeRefused] = []
        for namespace in self._namespaces:
            try:
                stores += await self._list_stores(namespace, topics, fresh=fresh)
            except KubeRefused as error:
                log.warning("a namespace is skipped", error=str(error))
                refusals.append(error)
        if refusals and (require_all or len(refusals) == len(self._namespaces)):
            raise refusals[0]
        return stores

    @override
    async def get_child(self, kind: str, namespace: str, name: str, *, fresh: bool = False) -> JsonObject | None:
        return await self._cache.get(ObjectKey(kind, namespace, name), self._get, fresh=fresh)

    @override
    async def get_secret(self, namespace: str, name: str, *, fresh: bool = False) -> JsonObject | None:
        return await self._cache.get(ObjectKey("Secret", namespace, name), self._get, fresh=fresh)

    @override
    async def list_secrets(self, namespace: str, selector: str) -> Sequence[JsonObject]:
        return await self._list("Secret", namespace, selector)

    @override
    async def apply_child(self, manifest: Manifest) -> JsonObject:
        return await self._patch(_parse_key(manifest), APPLY, manifest, force="true")

    @override
    async def dry_run_child(self, manifest: Manifest) -> JsonObject:
        query = {"fieldManager": constants.FIELD_MANAGER, "force": "true", "dryRun": "All"}
        path = build_path(*_parse_key(manifest))
        return await self._session.request("PATCH", path, query=query, body=manifest, content_type=APPLY)

    @override
    async def write_secret(self, manifest: Manifest, *, replaces: JsonObject | None) -> JsonObject:
        if replaces is None:
            return await self._create(manifest)
        seen = parse_metadata(replaces)
        # Without the uid, the request would bring back a deleted Secret with its revoked token.
        metadata = {**get_object(manifest, "metadata"), "uid": seen.uid, "resourceVersion": seen.resource_version}
        return await self.apply_child({**manifest, "metadata": metadata})

    @override
    async def delete_child(self, kind: str, namespace: str, name: str, *, uid: str, orphan: bool = False) -> None:
        key = ObjectKey(kind, namespace, name)
        options = {"preconditions": {"uid": uid}, "propagationPolicy": "Orphan" if orphan else "Background"}
        with contextlib.suppress(_NotFound), self._cache.writing(key):
            await self._session.request("DELETE", build_path(*key), body=options)

    @override
    async def merge_patch(self, kind: str, namespace: str, name: str, patch: JsonObject) -> None:
        with contextlib.suppress(_NotFound):
            await self._patch(ObjectKey(kind, namespace, name), MERGE_PATCH, patch)

    @override
    async def list_pods(self, namespace: str, selector: str, *, fresh: bool = False) -> Sequence[JsonObject]:
        cached = None if fresh else self._cache.list_labelled("Pod", namespace, selector)
        return await self._list("Pod", namespace, selector) if cached is None else cached

    @override
    async def list_topic_pods(self, topic_id: str) -> Sequence[JsonObject]:
        def is_wanted(pod: JsonObject) -> bool:
            return topic_id in read_pod_topics(pod)

        pods: list[JsonObject] = []
        for namespace in self._namespaces:
            stores = self._cache.find_stores("Pod", namespace, [topic_id])
            if stores is None:
                pods += await self._session.list(
                    build_path("Pod", namespace), is_wanted, labelSelector=REPLICAS_SELECTOR
                )
            for store in stores or ():
                selector = f"{REPLICAS_SELECTOR},{names.STORE_LABEL}={store.name}"
                pods += filter(is_wanted, await self._list("Pod", store.namespace, selector))
        return pods

    @override
    async def list_jobs(self, namespace: str, selector: str) -> Sequence[JsonObject]:
        cached = self._cache.list_labelled("Job", namespace, selector)
        return await self._list("Job", namespace, selector) if cached is None else cached

    @override
    async def list_replica_sets(self, namespace: str, selector: str) -> Sequence[JsonObject]:
        return await self._list("ReplicaSet", namespace, selector)

    @override
    async def list_endpoint_slices(self, namespace: str, service: str) -> Sequence[JsonObject]:
        return await self._list("EndpointSlice", namespace, f"kubernetes.io/service-name={service}")

    @override
    async def annotate_pod(self, namespace: str, name: str, annotations: Mapping[str, str | None]) -> None:
        await self.merge_patch("Pod", namespace, name, {"metadata": {"annotations": annotations}})

    @override
    async def scale_deployment(self, deployment: JsonObject, replicas: int) -> None:
        metadata = parse_metadata(deployment)
        manifest = {
            "apiVersion": "apps/v1",
            "kind": "Deployment",
            "metadata": {
                "namespace": metadata.namespace,
                "name": metadata.name,
                "uid": metadata.uid,
                "resourceVersion": metadata.resource_version,
            },
            "spec": {"replicas": replicas},
        }
        await self._patch(_parse_key(manifest), APPLY, manifest, fieldManager=constants.SCALE_MANAGER, force="true")

    @override
    async def remove_annotation(self, identity: Identity, key: str, *, value: str) -> None:
        pointer = f"/metadata/annotations/{key.replace('~', '~0').replace('/', '~1')}"
        operations = [
            {"op": "test", "path": "/metadata/uid", "value": identity.uid},
            {"op": "test", "path": pointer, "value": value},
            {"op": "remove", "path": pointer},
        ]
        await self._patch_store(identity, JSON_PATCH, operations)

    @override
    async def patch_resource(self, identity: Identity, patch: JsonObject) -> JsonObject | None:
        metadata = {**get_object(patch, "metadata"), "uid": identity.uid, "resourceVersion": identity.resource_version}
        return await self._patch_store(identity, MERGE_PATCH, {**patch, "metadata": metadata})

    @override
    async def write_status(
        self, identity: Identity, status: Mapping[str, object], *, if_unchanged: bool = False
    ) -> JsonObject | None:
        # First, because the write may happen although its response is late or lost.
        self._cache.add_topic_user(identity.namespace, identity.name, read_bound_topics(status))
        # The test fails if the store was deleted and created again.
        operations = [
            {"op": "test", "path": "/metadata/uid", "value": identity.uid},
            {"op": "add", "path": "/status", "value": status},
        ]
        if identity.topic_id is not None:
            operations.insert(0, {"op": "test", "path": "/status/topic/id", "value": identity.topic_id})
        if if_unchanged:
            version = identity.resource_version
            operations.append({"op": "replace", "path": "/metadata/resourceVersion", "value": version})
        return await self._patch_store(identity, JSON_PATCH, operations, "/status")

    @override
    async def write_finalizers(self, identity: Identity, finalizers: Sequence[str]) -> JsonObject | None:
        return await self.patch_resource(identity, {"metadata": {"finalizers": list(finalizers)}})

    @override
    async def list_events(self, namespace: str, *, uid: str) -> Sequence[JsonObject]:
        return await self._session.list(build_path("Event", namespace), fieldSelector=f"involvedObject.uid={uid}")

    @override
    async def post_event(self, event: Manifest) -> None:
        key = _parse_key(event)
        earlier = await self._get(key)
        if earlier is None:
            await self._create(event)
            return
        count = earlier.get("count")
        change = {"count": (count if isinstance(count, int) else 0) + 1, "lastTimestamp": event["lastTimestamp"]}
        with contextlib.suppress(_NotFound):
            await self._patch(key, MERGE_PATCH, change)

    async def get_lease(self, namespace: str, name: str) -> JsonObject | None:
        """Return the Lease, or None if it does not exist."""
        try:
            return await self._lease_session.request("GET", build_path("Lease", namespace, name))
        except _NotFound:
            return None

    async def write_lease(self, manifest: JsonObject) -> JsonObject:
        """Replace the Lease if the manifest has a resourceVersion, otherwise create it."""
        metadata = parse_metadata(manifest)
        method, name = ("PUT", metadata.name) if metadata.resource_version else ("POST", None)
        path, query = build_path("Lease", metadata.namespace, name), {"fieldManager": constants.FIELD_MANAGER}
        return await self._lease_session.request(method, path, query=query, body=manifest)

    async def is_crd_installed(self) -> bool:
        """Return True if the CRD is installed.

        Raises:
            KubeUnavailable: the API server can't be reached.
            KubeRefused: every served namespace refuses access.
        """
        refusals: list[KubeRefused] = []
        for namespace in self._namespaces:
            try:
                await self._session.request("GET", build_path(constants.KIND, namespace), query={"limit": "1"})
            except _NotFound:
                return False
            except KubeRefused as error:
                refusals.append(error)
            else:
                return True
        raise refusals[0]

    async def close(self) -> None:
        """Close the connections."""
        await self._session.close()
        await self._lease_session.close()

    async def _request_token(self, namespace: str, service_account: str, spec: JsonObject) -> JsonObject:
        path = f"{build_path('ServiceAccount', namespace, service_account)}/token"
        return await self._session.request("POST", path, body={"spec": spec})

    async def _get(self, key: ObjectKey) -> JsonObject | None:
        try:
            return await self._session.request("GET", build_path(*key))
        except _NotFound:
            return None

    async def _list(self, kind: str, namespace: str | None, selector: str) -> Sequence[JsonObject]:
        return await self._session.list(build_path(kind, namespace), labelSelector=selector)

    async def _list_stores(
        self, namespace: str | None, topics: Collection[str], *, fresh: bool
    ) -> Sequence[JsonObject]:
        def is_wanted(store: JsonObject) -> bool:
            return not topics or not read_store_topics(store).isdisjoint(topics)

        keys = None if fresh and not topics else self._cache.find_stores(constants.KIND, namespace, topics)
        if keys is None:
            return await self._session.list(build_path(constants.KIND, namespace), is_wanted)
        stores = [await self._cache.get(key, self._get, fresh=fresh) for key in keys]
        return [store for store in stores if store is not None and is_wanted(store)]

    async def _create(self, manifest: JsonObject) -> JsonObject:
        key, query = _parse_key(manifest), {"fieldManager": constants.FIELD_MANAGER}
        with self._cache.writing(key):
            return await self._session.request("POST", build_path(key.kind, key.namespace), query=query, body=manifest)

    async def _patch(
        self, key: ObjectKey, content_type: str, body: object, subresource: str = "", **query: str
    ) -> JsonObject:
        path, query = build_path(*key) + subresource, {"fieldManager": constants.FIELD_MANAGER, **query}
        with self._cache.writing(key) as responses:
            responses += [await self._session.request("PATCH", path, query=query, body=body, content_type=content_type)]
        return responses[0]

    async def _patch_store(
        self, identity: Identity, content_type: str, body: object, subresource: str = ""
    ) -> JsonObject | None:
        key = ObjectKey(constants.KIND, identity.namespace, identity.name)
        try:
            return await self._patch(key, content_type, body, subresource)
        except _NotFound:
            return None


def build_path(kind: str, namespace: str | None, name: str | None = None) -> str:
    """Return the URL path of an object or a collection. The namespace None stands for the whole cluster.

    Raises:
        KubeRefused: the name is not one segment of a path. A name from a spec could lead to another namespace.
    """
    if name is not None and not re.fullmatch(r"\w[-.:\w]*", name, re.ASCII):
        raise KubeRefused(f"{name!r} is not a valid name of a {kind}")
    api_version, plural = KINDS[kind]
    root = "/api" if api_version == "v1" else "/apis"
    return "/".join(filter(None, (root, api_version, namespace and f"namespaces/{namespace}", plural, name)))


def _parse_key(manifest: JsonObject) -> ObjectKey:
    metadata = parse_metadata(manifest)
    return ObjectKey(str(manifest["kind"]), metadata.namespace, metadata.name)


class _Session:
    """Sends requests with the official client, which handles TLS and tokens, and translates their errors."""

    def __init__(
        self,
        configuration: Configuration,
        *,
        metrics: Metrics,
        reload: Callable[[], Awaitable[Configuration]] | None = None,
    ) -> None:
        self._configuration = configuration
        self._client = create_api_client(configuration)
        self._metrics = metrics
        self._reload = reload

    async def close(self) -> None:
        await self._client.close()  # type: ignore[no-untyped-call]  # untyped library

    async def list(
        self, path: str, is_wanted: Callable[[JsonObject], bool] | None = None, /, **query: str
    ) -> Sequence[JsonObject]:
        """Return the items of all pages. Unwanted items are dropped page by page, so they take no memory."""
        found: list[JsonObject] = []
        query["limit"] = str(PAGE_LIMIT)
        while True:
            page = await self.request("GET", path, query=query)
            items, metadata = page["items"], page["metadata"]
            assert isinstance(items, list)
            assert isinstance(metadata, Mapping)
            found += filter(is_wanted, items)
            if not metadata.get("continue"):
                return found
            query["continue"] = str(metadata["continue"])

    async def request(
        self,
        method: str,
        path: str,
        *,
        query: Mapping[str, str] | None = None,
        body: object = None,
        content_type: str = JSON,
    ) -> JsonObject:
        """Send one request and return the response.

        Raises:
            KubeUnavailable: there was no response in time, or another attempt may succeed.
            KubeRefused: the API server refused for another reason.
        """
        try:
            status, answer = await self._send(method, path, query=query, body=body, content_type=content_type)
        except (aiohttp.ClientError, OSError, TimeoutError) as error:
            self._metrics.count_kube_request(method, "unreachable")
            raise KubeUnavailable(f"the API server gave no answer to {method} {path}: {_describe(error)}") from error
        self._metrics.count_kube_request(method, str(status))
        if status < HTTPStatus.BAD_REQUEST:
            return answer
        message = str(answer.get("message", f"status {status}"))
        if status == HTTPStatus.NOT_FOUND:
            raise _NotFound(message)
        if status == HTTPStatus.UNAUTHORIZED and self._reload is not None:
            try:
                current = await self._reload()
            except ConfigError as error:  # Another program may be writing the file.
                raise KubeUnavailable(f"{message}, and for now there is {error}") from error
            self._configuration.api_key = current.api_key
            self._configuration.refresh_api_key_hook = current.refresh_api_key_hook  # The old one has the old token.
        # Server-side apply answers an unknown or mistyped field with status 500, although a retry can't help.
        if message.startswith(("failed to create typed patch object", "failed to convert new object")):
            raise KubeRefused(message.partition("): ")[2] or message)
        if status in TRANSIENT_STATUSES or status >= HTTPStatus.INTERNAL_SERVER_ERROR:
            raise KubeUnavailable(message)
        raise KubeRefused(message)

    async def _send(
        self, method: str, path: str, *, query: Mapping[str, str] | None, body: object, content_type: str
    ) -> tuple[int, JsonObject]:
        serialized = await self._client.param_serialize(
            method,
            path,
            query_params=list((query or {}).items()),
            header_params={"Accept": f"{JSON}, {KEY_SET}", "Content-Type": content_type},
            body=body,
            auth_settings=["BearerToken"],
        )
        timeout = aiohttp.ClientTimeout(total=REQUEST_SECONDS)
        response = await self._client.call_api(*serialized, _request_timeout=timeout)
        text = await response.read()  # type: ignore[no-untyped-call]  # untyped library
        answer: object = {}
        with contextlib.suppress(ValueError):  # A proxy may answer without JSON.
            answer = json.loads(text)
        return response.status, answer if isinstance(answer, Mapping) else {}


class _NotFound(KubeRefused):
    """The object does not exist."""


def _describe(error: BaseException) -> str:
    return str(error) or type(error).__name__
