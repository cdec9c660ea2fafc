"""The steps that all reads of the data port share: admission, the wait for a current map, and long work."""

import functools
from collections.abc import Callable, Mapping
from typing import final

from sharedlogkv_replica import legacy
from sharedlogkv_replica.core.reads.token import Token, parse_token
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.errors import TokenOfLostWrite
from sharedlogkv_replica.http_api import read_options
from sharedlogkv_replica.http_api.fast_get import SHED
from sharedlogkv_replica.http_server.messages import Answer, Deferred, PendingResponse, Request
from sharedlogkv_replica.service.service import Service


@final
class ReadPipeline:
    """Decides when a read is rendered. A route returns the result of `admit`."""

    def __init__(self, service: Service) -> None:
        self._state = service.state
        self._reads = service.reads

    def admit(
        self,
        request: Request,
        parameters: Mapping[str, bytes],
        render: Callable[[], Answer],
        revision: Revision | None = None,
        *,
        reads_history: bool = False,
    ) -> Callable[[], Answer]:
        """Return the function that answers a read. Under overload, the answer may be a refusal.

        If there is a `revision`, the read waits for it as for a token. The token of a lost write is refused, unless
        the request `reads_history`: its clients expect `history-gone` after a loss.

        Raises:
            NotReady: this replica does not serve reads now.
        """
        if not self._reads.admit():
            return lambda: SHED
        return functools.partial(self._read, request, parameters, render, revision, reads_history=reads_history)

    def _read(
        self,
        request: Request,
        parameters: Mapping[str, bytes],
        render: Callable[[], Answer],
        revision: Revision | None,
        *,
        reads_history: bool,
    ) -> Answer:
        """Return the response of `render`, now or once the map is current enough for this read."""
        can_append = self._state.write_mode is not WriteMode.READ_ONLY
        sent, parameters = legacy.translate_read(request.token, parameters, can_append=can_append)
        token = None if sent is None else parse_token(sent.decode("latin-1"))
        options = read_options.parse_read_options(parameters, self._reads.defaults)
        wait = self._reads.begin(options, token=token, revision=revision)
        if token is not None and not reads_history:
            render = functools.partial(self._render_unless_lost, token, render)
        if wait is None:
            return render()
        return PendingResponse(wait, functools.partial(self._finish_read, render), abandonable=True)

    def _render_unless_lost(self, token: Token, render: Callable[[], Answer]) -> Answer:
        if self._state.is_lost(token.revision):
            raise TokenOfLostWrite(f"Kafka has lost the state of the token {token}; discard it, and check your writes")
        return render()

    def _finish_read(self, render: Callable[[], Answer], request: Request, pending: PendingResponse) -> Answer:
        self._reads.finish(request, pending.future, began_at=pending.began_at)
        return render()

    def defer(self, request: Request, render: Callable[[], Answer]) -> Deferred:
        """Return an answer that calls `render` as long work. The map is then at least as new as now."""
        return Deferred(functools.partial(self.render_deferred, request, render))

    def render_deferred(self, request: Request, render: Callable[[], Answer]) -> Answer:
        """Return the answer of `render` for a read that has waited. Its caller is checked again first."""
        self._reads.confirm(request)
        return render()
