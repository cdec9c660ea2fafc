"""The chart's pre-delete hook: exits with status 1 while the cluster has stores.

With `crds.keep=false`, Helm deletes the operator first and the CustomResourceDefinition last. No operator would remove
the finalizers of the remaining stores, so the CustomResourceDefinition would stay in Terminating. The hook does not
delete the stores itself, because that can delete their topics.
"""

import asyncio
import sys

from sharedlogkv_operator.clients.cache import parse_metadata
from sharedlogkv_operator.clients.kube import ApiServer
from sharedlogkv_operator.clients.kube_connection import load_configuration
from sharedlogkv_operator.core.errors import ConfigError, KubeFailure
from sharedlogkv_operator.metrics import Metrics


async def list_stores() -> list[str]:
    """Returns all stores of the cluster as `namespace/name`, including the stores that are being deleted."""
    kube = ApiServer(await load_configuration(), metrics=Metrics())
    try:
        stores = await kube.list_resources(fresh=True) if await kube.is_crd_installed() else []
    finally:
        await kube.close()
    return [f"{store.namespace}/{store.name}" for store in map(parse_metadata, stores)]


def main() -> None:
    """Runs the check."""
    try:
        stores = asyncio.run(list_stores())
    except (ConfigError, KubeFailure) as error:
        sys.exit(f"Nothing was uninstalled, because the stores cannot be listed: {error}")
    if stores:
        sys.exit(
            f"Nothing was uninstalled, because crds.keep is false and these stores exist: {', '.join(stores)}. "
            "Delete them, and run `helm uninstall` again."
        )


if __name__ == "__main__":
    main()
