"""The events for clients that read the store's CA only at their start, such as kube-apiserver.

Such a client keeps its open connections, so it fails only later, when a replica is replaced.

| change | event |
|---|---|
| `ca.crt` has a further CA, and the served certificate stays | `CAAdded` |
| the served certificate comes from another CA | `CAChanged` |
| a certificate is renewed, or a CA leaves `ca.crt` | none, because no client has to act |
"""

from typing import Final

from sharedlogkv_operator.core.access.store_secrets import StoreSecrets
from sharedlogkv_operator.core.model.client_trust import ClientTrust, parse_client_trust
from sharedlogkv_operator.core.model.conditions import format_time
from sharedlogkv_operator.core.model.events import EventReason
from sharedlogkv_operator.core.model.outcome import Event
from sharedlogkv_operator.core.model.resource import SecretRole

_CLIENTS: Final = "clients that read the CA only at their start, such as kube-apiserver"


def describe_ca_change(secrets: StoreSecrets, trust: ClientTrust | None) -> tuple[Event, ...]:
    """Return the event for the change from `status.tls` to `trust`. There is none if one of them is unknown."""
    resource = secrets.resource
    before, source = parse_client_trust(resource.status), resource.spec.tls.secret_ref
    if before is None or trust is None:
        return ()
    bundle = f"ca.crt of the Secret {resource.identity.name_secret(SecretRole.ADMIN)}"
    if trust.issuer != before.issuer:
        place = f"the CA of the certificate in the Secret {source.name}" if source and not trust.authorities else bundle
        message = (
            f"the replicas' certificate comes from another CA now, and clients that lack this CA can't open new "
            f"connections. Give them {place}, and restart {_CLIENTS}, unless you have done so since the CA was added"
        )
        return (Event(True, EventReason.CA_CHANGED.value, message),)
    if set(trust.authorities) <= set(before.authorities):
        return ()
    deadline = format_time(secrets.switch_time)
    if source and not secrets.is_rotating_for_service:
        deadline = f"the certificate in the Secret {source.name} changes"
    message = f"{bundle} has a new CA. Before {deadline}, update all copies of this file, and restart {_CLIENTS}"
    return (Event(True, EventReason.CA_ADDED.value, message),)
