"""Requests tokens of the stores' service accounts, so that the operator logs in to Kafka as the store (ADR 33).

A token goes to brokers or to a URL that a tenant chooses. So there is none:

- for an audience that the service account does not list in its annotation,
- for an audience that the API server accepts,
- for the operator's own service account.
"""

import re
import shlex
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from sharedlogkv.api.names import KAFKA_AUDIENCES
from sharedlogkv.api.reasons import Reason
from sharedlogkv.inputs.addresses import split_list
from sharedlogkv_operator.clients.kube import KubeClient
from sharedlogkv_operator.core.errors import KafkaRefused, KubeRefused, KubeUnavailable
from sharedlogkv_operator.core.json_fields import get_object

LIFETIME_SECONDS: Final = 600  # the least that the API server allows
RENEWAL_SECONDS: Final = 300
USABLE_SECONDS: Final = 540
"""A token serves for this time if the API server does not answer."""


class StoreIdentity(NamedTuple):
    """A service account in the store's namespace, and the audience of its token."""

    namespace: str
    service_account: str
    audience: str


@dataclass(frozen=True, slots=True)
class _Token:
    text: str = field(repr=False)
    account_uid: str
    requested_at: float
    store_uids: set[str] = field(default_factory=set)
    """The stores for which the account was checked. A new store may belong to a new owner of the namespace."""


class IdentityTokens:
    """The current token of each identity. An idle store costs two requests for each renewal."""

    def __init__(self, kube: KubeClient, *, clock: Callable[[], float] = time.monotonic) -> None:
        self._kube = kube
        self._clock = clock
        self._tokens: dict[StoreIdentity, _Token] = {}

    async def get(self, identity: StoreIdentity, *, store_uid: str = "", fresh: bool = False) -> str:
        """Return a valid token. An unchanged service account keeps its token.

        The account is checked for each renewal, for each new store, and with `fresh`.

        Raises:
            KafkaRefused: the operator may not act as this identity.
            KubeUnavailable: the API server does not answer, and there is no valid token.
        """
        now = self._clock()
        self._tokens = {key: each for key, each in self._tokens.items() if now < each.requested_at + USABLE_SECONDS}
        token = self._tokens.get(identity)
        is_due = token is None or now >= token.requested_at + RENEWAL_SECONDS
        is_checked = token is not None and store_uid in token.store_uids
        if token is not None and is_checked and not is_due and not fresh:
            return token.text
        try:
            uid = await self._check(identity)
            if token is None or is_due or token.account_uid != uid:
                text = await self._kube.request_token(*identity, lifetime_seconds=LIFETIME_SECONDS)
                token = self._tokens[identity] = _Token(text, uid, now)
            token.store_uids.add(store_uid)
        except KubeUnavailable:
            if token is None or not is_checked:
                raise
        except KubeRefused as error:
            self._tokens.pop(identity, None)
            raise _refuse(
                f"the operator gets no token of the service account {identity.service_account}: {error}. It needs get "
                "on serviceaccounts and create on serviceaccounts/token; see the chart's rbac.serviceAccountTokens"
            ) from error
        except KafkaRefused:
            self._tokens.pop(identity, None)
            raise
        return token.text

    async def _check(self, identity: StoreIdentity) -> str:
        """Return the uid of the service account, if the operator may act as it."""
        namespace, name, audience = identity
        if not re.fullmatch(r"[a-z0-9]([-a-z0-9.]*[a-z0-9])?", name):
            raise _refuse(f"podTemplate.serviceAccountName {name!r} is not the name of a service account")
        if await self._kube.get_own_username() == f"system:serviceaccount:{namespace}:{name}":
            raise _refuse(f"the service account {name} is the operator's own; give the store another one")
        if (account := await self._kube.get_service_account(namespace, name)) is None:
            raise _refuse(f"there is no service account {name}")
        metadata = get_object(account, "metadata")
        allowed = split_list(str(get_object(metadata, "annotations").get(KAFKA_AUDIENCES, "")))
        if audience not in allowed:
            annotation = shlex.quote(f"{KAFKA_AUDIENCES}={','.join([*allowed, audience])}")
            raise _refuse(
                f"the service account {name} does not allow the operator to log in to Kafka with the audience "
                f"{audience}: kubectl --namespace {namespace} annotate --overwrite serviceaccount {name} {annotation}"
            )
        if audience in await self._kube.get_api_audiences(namespace, name):
            raise _refuse(
                f"a token for the audience {audience} would also log in to the API server; choose another audience, "
                "or remove this one from the API server's --api-audiences"
            )
        return str(metadata["uid"])


def _refuse(text: str) -> KafkaRefused:
    return KafkaRefused(text, reason=Reason.SERVICE_ACCOUNT_INVALID)
