"""The variables with which etcdctl reaches a store. They are entries of the clients' Secrets, for `envFrom`.

etcdctl fails if a setting is both a variable and an option, and warns of unknown variables. So a Secret has only the
variables that its store needs.
"""

from typing import Final

from sharedlogkv_operator.core.access.access_file import Entries
from sharedlogkv_operator.core.children.manifests import build_etcd_endpoint
from sharedlogkv_operator.core.constants import CA_ENTRY
from sharedlogkv_operator.core.model.resource import AccessMode, Resource, TlsMode

ENDPOINTS_ENTRY: Final = "ETCDCTL_ENDPOINTS"
CA_FILE_ENTRY: Final = "ETCDCTL_CACERT"
USER_ENTRY: Final = "ETCDCTL_USER"
PASSWORD_ENTRY: Final = "ETCDCTL_PASSWORD"

MOUNT_PATH: Final = "/etc/sharedlogkv"
"""A client's pod mounts the Secret here, because etcdctl takes the CAs only from a file."""


def build_etcdctl_entries(resource: Resource, *, user: str, token: bytes) -> Entries:
    """Return the variables for one user. There are none if the store does not serve etcd's API."""
    if (endpoint := build_etcd_endpoint(resource)) is None:
        return {}
    entries = {ENDPOINTS_ENTRY: endpoint.encode()}
    if resource.spec.tls.mode is TlsMode.ENABLED:
        entries[CA_FILE_ENTRY] = f"{MOUNT_PATH}/{CA_ENTRY}".encode()
    # If an open store gets a login, etcdctl prints a warning with each command.
    if resource.spec.access.mode is AccessMode.AUTHENTICATED:
        entries |= {USER_ENTRY: user.encode(), PASSWORD_ENTRY: token}
    return entries


def list_unwanted_entries(resource: Resource) -> set[str]:
    """Return the names of the variables that only a store with another spec has."""
    wanted = build_etcdctl_entries(resource, user="", token=b"")
    return {ENDPOINTS_ENTRY, CA_FILE_ENTRY, USER_ENTRY, PASSWORD_ENTRY}.difference(wanted)
