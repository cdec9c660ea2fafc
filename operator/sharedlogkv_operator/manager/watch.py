"""Watches stores, children, pods and Secrets with kopf. The watches update the cache and queue changed stores.

Only `kopf.on.event` handles objects, so kopf writes nothing to them. ADR 1 gives the reasons.

The cache does not use `kopf.index`, which has three problems in kopf 1.45:

- Its start takes quadratic time, because each listed object wakes the tasks of all earlier objects.
- It keeps objects that were deleted while a watch was down, and offers no way to remove them.
- It blocks all events until every namespace is listed. One deleted namespace would stop all stores.
"""

import asyncio
import itertools
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from http import HTTPStatus
from typing import Any, Final

import aiohttp
import kopf
import msgspec
from kubernetes.aio.client import Configuration

from sharedlogkv.api.names import GROUP, STORE_LABEL
from sharedlogkv_operator.clients.cache import LISTED_KINDS, Cache, ObjectKey, ObjectMeta, list_stores, parse_metadata
from sharedlogkv_operator.clients.kube import CHILD_KINDS, KINDS, PAGE_LIMIT, build_path
from sharedlogkv_operator.clients.kube_connection import create_watch_session
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.errors import OperatorError
from sharedlogkv_operator.core.json_fields import JsonObject, get_object, get_objects
from sharedlogkv_operator.core.model import saved_spec
from sharedlogkv_operator.core.model.pods import DELETION_COST, SECRETS_VERSION
from sharedlogkv_operator.core.model.resource import Resource
from sharedlogkv_operator.core.topic.topic_conflicts import parse_valid_resources, read_pod_topics, read_store_topics
from sharedlogkv_operator.metrics import Metrics

WATCHED_KINDS: Final = (constants.KIND, "Pod", *CHILD_KINDS)
READ_POD_ANNOTATIONS: Final = (DELETION_COST, SECRETS_VERSION)
READ_POD_CONDITIONS: Final = ("PodScheduled", "Ready")

RECONNECT_SECONDS: Final = 1800
SILENCE_SECONDS: Final = 70
"""A watch reconnects after this time without data. The API server sends a bookmark about every 60 s."""

REQUEST_SECONDS: Final = 30
CONNECT_SECONDS: Final = 10
RETRY_SECONDS: Final = 3
STOP_SECONDS: Final = 10


class WatchEnded(OperatorError):
    """kopf has ended unexpectedly, so the operator would miss changes."""


class ChangeFilter:
    """Selects the events of stores that need a pass. Changes of the status do not, because each pass may write it."""

    def __init__(self) -> None:
        self._seen: dict[str, object] = {}

    def list_known(self, namespace: str | None) -> list[str]:
        """Return the known stores of a namespace. None stands for all namespaces."""
        return [key for key in self._seen if namespace in (None, key.partition("/")[0])]

    def is_new(self, key: str, event_type: str | None, metadata: Mapping[str, object]) -> bool:
        """Return True if the store was created or deleted, or its spec, finalizers, or our metadata have changed."""
        if event_type == "DELETED":
            self._seen.pop(key, None)
            return True
        state = {field: metadata.get(field) for field in ("uid", "generation", "deletionTimestamp", "finalizers")}
        annotations = metadata.get("annotations")
        items = annotations.items() if isinstance(annotations, Mapping) else ()
        ours = {name: value for name, value in items if name.startswith(f"{GROUP}/")}
        ours.pop(saved_spec.ANNOTATION, None)  # A pass has written it.
        state["annotations"] = ours
        state["canary"] = get_object(metadata, "labels").get(constants.CANARY_LABEL)
        previous, self._seen[key] = self._seen.get(key), state
        return state != previous


class _ListItem(msgspec.Struct):
    metadata: ObjectMeta


class _ListPage(msgspec.Struct):
    items: list[_ListItem]


class Watcher:
    """The watches of all `WATCHED_KINDS` in all served namespaces."""

    def __init__(
        self,
        namespaces: Sequence[str],
        *,
        has_pod_monitors: bool = False,
        cache: Cache,
        enqueue: Callable[[str], None],
        load_configuration: Callable[[], Awaitable[Configuration]],
        metrics: Metrics,
    ) -> None:
        """Create the watches without starting them.

        Args:
            namespaces: the served namespaces; empty for the whole cluster.
            has_pod_monitors: also watch PodMonitors.
            cache: gets the indices.
            enqueue: requests a pass of the store `namespace/name`.
            load_configuration: reads the credentials, at the start and after a token was refused.
            metrics: counts kopf's requests.
        """
        self.has_connected = False
        self.clusters: dict[str, str] = {}  # the bootstrap servers of each store
        self._namespaces = namespaces
        self._kinds = (*WATCHED_KINDS, "PodMonitor") if has_pod_monitors else WATCHED_KINDS
        self._cache = cache
        self._secrets_by_store: dict[str, set[ObjectKey]] = {}
        self._stores_by_secret: dict[ObjectKey, set[str]] = {}
        scopes: Sequence[str | None] = namespaces or [None]
        self._indices = {
            build_path(kind, scope): (scope, cache.add_index(kind, scope)) for kind in self._kinds for scope in scopes
        }
        self._enqueue = enqueue
        self._load_configuration = load_configuration
        self._metrics = metrics
        self._changes = ChangeFilter()

    async def run(self, *, restore_signal_handlers: Callable[[], None]) -> None:
        """Watch until cancelled. kopf replaces the signal handlers when it starts, so the caller must restore them.

        Raises:
            WatchEnded: a task of kopf has ended.
        """
        # `kopf.operator` is not used: when it stops, it cancels all tasks that began after it, including ours.
        tasks = await kopf.spawn_tasks(
            registry=self._build_registry(),
            settings=_build_settings(self._kinds),
            identity=constants.FIELD_MANAGER,  # type: ignore[arg-type]  # The default needs a blocking DNS lookup.
            standalone=True,
            clusterwide=not self._namespaces,
            namespaces=self._namespaces,
        )
        restore_signal_handlers()
        try:
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            error = next((task.exception() for task in done if not task.cancelled()), None)
            raise WatchEnded(f"the watches ended: {error!r}") from error
        finally:
            # The handler stays installed, because the error comes when the event loop ends.
            asyncio.get_running_loop().set_exception_handler(_ignore_abandoned_watches)
            await _stop(tasks)
            # If one watch fails, kopf leaves the others running. `asyncio.run` would cancel them together with the
            # helper tasks that they wait for, and the process would never exit.
            await _stop([task for task in asyncio.all_tasks() if task.get_name().startswith("watcher for ")])

    def _build_registry(self) -> kopf.OperatorRegistry:
        registry = kopf.OperatorRegistry()
        kopf.on.login(registry=registry)(self._log_in)
        for kind in self._kinds:
            kopf.on.event(*KINDS[kind], id=kind, param=kind, registry=registry)(self._handle_event)
        return registry

    async def _handle_event(self, *, event: kopf.RawEvent, param: object = None, **_: object) -> None:
        """Update the index, and request a pass of the object's store."""
        kind, body, event_type = str(param), dict(event["object"]), event["type"]
        metadata = parse_metadata(body)
        if kind == "Secret":
            self._handle_secret(ObjectKey(kind, metadata.namespace, metadata.name))
            return
        index = self._indices[build_path(kind, metadata.namespace if self._namespaces else None)][1]
        if event_type == "DELETED":
            index.remove(metadata.uid)
        elif not index.put(kind, _drop_unread_fields(kind, body)):
            return
        if kind == constants.KIND:
            self._handle_store(metadata, body, event_type)
            return
        if kind == "Pod":
            self._cache.add_topic_user(metadata.namespace, metadata.labels.get(STORE_LABEL, ""), read_pod_topics(body))
        for store in list_stores(metadata.labels):  # The NetworkPolicy of a Job's source must admit the Job.
            self._enqueue(f"{metadata.namespace}/{store}")

    def _handle_store(self, metadata: ObjectMeta, body: JsonObject, event_type: str | None) -> None:
        key = f"{metadata.namespace}/{metadata.name}"
        self._cache.add_topic_user(metadata.namespace, metadata.name, read_store_topics(body))
        if self._changes.is_new(key, event_type, get_object(body, "metadata")):
            resource = None if event_type == "DELETED" else next(iter(parse_valid_resources([body])), None)
            self._track_secrets(key, _find_secrets(resource) if resource else set())
            self.clusters.pop(key, None)
            if resource is not None:
                self.clusters[key] = resource.spec.kafka.bootstrap_servers
            self._enqueue(key)

    def _handle_secret(self, secret: ObjectKey) -> None:
        """Forget a changed Secret, and request a pass of each store that uses it."""
        self._cache.invalidate(secret)
        for store in self._stores_by_secret.get(secret, ()):
            self._enqueue(store)

    def _track_secrets(self, store: str, secrets: set[ObjectKey]) -> None:
        """Note the Secrets that the store uses, and drop the Secrets that no store uses any more from memory."""
        for unused in self._secrets_by_store.pop(store, set()) - secrets:
            self._stores_by_secret[unused].remove(store)
            if not self._stores_by_secret[unused]:
                del self._stores_by_secret[unused]
                self._cache.invalidate(unused)
        for secret in secrets:
            self._stores_by_secret.setdefault(secret, set()).add(store)
        if secrets:
            self._secrets_by_store[store] = secrets

    async def _log_in(self, **_: object) -> kopf.AiohttpSession:
        configuration = await self._load_configuration()
        session = create_watch_session(configuration, _omit_secret_data, self._track_state, self._count_request)
        return kopf.AiohttpSession(server=configuration.host, aiohttp_session=session)

    async def _track_state(
        self, request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType
    ) -> aiohttp.ClientResponse:
        """Derive the state of the indices from kopf's requests. kopf has no hook for lists or for broken watches."""
        path = next((each for each in self._indices if request.url.path.endswith(each)), None)
        if path is None:
            return await send(request)
        namespace, index = self._indices[path]
        index.is_watching = False
        response = await send(request)
        if response.ok and "watch" in request.url.query:
            index.is_watching = self.has_connected = True
        elif response.ok:
            page = msgspec.json.decode(await response.read(), type=_ListPage)
            if "continue" not in request.url.query:
                index.clear()  # No event reports the objects that were deleted while the watch was down.
                if _is_for_secrets(request):
                    self._cache.invalidate_secrets()
                for store in self._changes.list_known(namespace):
                    self._enqueue(store)
            index.unindexed_uids.update(item.metadata.uid for item in page.items)
        return response

    async def _count_request(
        self, request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType
    ) -> aiohttp.ClientResponse:
        try:
            response = await send(request)
        except (aiohttp.ClientError, OSError):
            self._metrics.count_kube_request(request.method, "unreachable")
            raise
        self._metrics.count_kube_request(request.method, str(response.status))
        if response.status == HTTPStatus.UNAUTHORIZED:
            await asyncio.sleep(RETRY_SECONDS)  # kopf logs in again without a back-off.
        return response


async def _stop(tasks: Collection[asyncio.Task[object]]) -> None:
    for task in tasks:
        task.cancel()
    if tasks:
        await asyncio.wait(tasks, timeout=STOP_SECONDS)


def _ignore_abandoned_watches(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    """Ignore the error "generator didn't stop after athrow()" of a cancelled watch. Log all other errors.

    A watch that is cancelled during an event leaves kopf's generator `infinite_watch` open, and another one inside it.
    `asyncio.run` closes both at once, so the outer one fails to close the inner one.
    """
    if getattr(context.get("asyncgen"), "__name__", None) != "infinite_watch":
        loop.default_exception_handler(context)


def _is_for_secrets(request: aiohttp.ClientRequest) -> bool:
    return request.url.name == "secrets"


async def _omit_secret_data(request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType) -> aiohttp.ClientResponse:
    """Watch only the metadata of Secrets, and list none: the list only provides the version at which to begin."""
    if _is_for_secrets(request) and "watch" in request.url.query:
        request.headers["Accept"] = "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1"
    elif _is_for_secrets(request):
        request.url = request.url.update_query(fieldSelector="metadata.name=-")  # No object can have this name.
    return await send(request)


def _drop_unread_fields(kind: str, body: JsonObject) -> JsonObject:
    """Return the object without the fields that other programs change often, and that no pass reads."""
    metadata, status = dict(get_object(body, "metadata")), dict(get_object(body, "status"))
    if kind in LISTED_KINDS:
        metadata.pop("managedFields", None)
    if kind == "Pod":
        annotations = get_object(metadata, "annotations")
        metadata["annotations"] = {name: annotations[name] for name in READ_POD_ANNOTATIONS if name in annotations}
        status["conditions"] = [
            each for each in get_objects(status, "conditions") if each["type"] in READ_POD_CONDITIONS
        ]
    elif kind == "PodDisruptionBudget":  # Its status follows each change of a pod.
        metadata["managedFields"] = [
            each for each in get_objects(metadata, "managedFields") if "subresource" not in each
        ]
        status = {}
    else:
        return {**body, "metadata": metadata}
    return {**body, "metadata": metadata, "status": status}


def _find_secrets(resource: Resource) -> set[ObjectKey]:
    """Return the Secrets that a pass of the store reads."""
    names = (*resource.access_secret_names, *resource.spec.kafka.secret_names)
    return {ObjectKey("Secret", resource.identity.namespace, name) for name in names}


class _NoDiffBase(kopf.AnnotationsDiffBaseStorage):
    """Spares kopf two copies of the object for each event. Only change handlers need them, and we have none."""

    def build(self, **_: object) -> kopf.BodyEssence:
        return {}


def _build_settings(kinds: Sequence[str]) -> kopf.OperatorSettings:
    settings = kopf.OperatorSettings()
    settings.posting.enabled = False
    settings.scanning.disabled = True  # Scanning needs rights on CRDs and namespaces.
    for kind in set(kinds) - {constants.KIND, "Secret"}:  # The users' Secrets have no store label.
        settings.watching.label_selectors[KINDS[kind]] = STORE_LABEL
    settings.watching.chunk_size = PAGE_LIMIT
    settings.watching.server_timeout = RECONNECT_SECONDS
    settings.watching.client_timeout = RECONNECT_SECONDS + 60
    settings.watching.inactivity_timeout = SILENCE_SECONDS
    settings.networking.request_timeout = REQUEST_SECONDS
    settings.networking.connect_timeout = CONNECT_SECONDS
    settings.networking.error_backoffs = itertools.repeat(RETRY_SECONDS)  # kopf ends after the last back-off.
    settings.execution.default_backoff = RETRY_SECONDS  # For a failed login.
    settings.queueing.idle_timeout = 0.1  # An idle task of kopf keeps its last event in memory.
    settings.process.ultimate_exiting_timeout = None  # Otherwise kopf schedules a SIGKILL when it is cancelled.
    # kopf removes its finalizer where it finds it. The default name may belong to another kopf operator.
    settings.persistence.finalizer = f"{GROUP}/kopf"
    settings.persistence.diffbase_storage = _NoDiffBase()
    return settings
