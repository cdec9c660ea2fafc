"""A session of AWS's SDK whose clients follow the policy, including the clients that log in for a role."""

from contextlib import suppress
from typing import Any
from urllib.parse import urlsplit

from botocore.session import Session

from sharedlogkv.network.sdk_pools import adapt_pools


class AwsSession(Session):
    """See `adapt_pools` for `step_seconds`."""

    def __init__(self, *, profile: str | None = None, step_seconds: float | None = None) -> None:
        super().__init__(profile=profile)
        self._step_seconds = step_seconds
        self.register("before-sign", _keep_final_dot)

    def create_client(self, *arguments: Any, **options: Any) -> Any:
        """Return a client with adapted pools."""
        client: Any = super().create_client(*arguments, **options)
        # botocore has no public way. A release without these attributes still works, with its own connections.
        with suppress(AttributeError):
            pools = client._endpoint.http_session._pool_classes_by_scheme
            pools.update(adapt_pools(pools, self._step_seconds))
        return client


def _keep_final_dot(**event: Any) -> None:
    """Send the header `Host` as it is signed. botocore signs a name's final dot, and urllib3 would drop it."""
    request = event["request"]
    url = urlsplit(request.url)
    if (url.hostname or "").endswith(".") and "Host" not in request.headers:
        request.headers["Host"] = url.netloc
