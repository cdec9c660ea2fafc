"""Builds histories for the tests of the checks. Each call comes later than the one before."""

from tests.chaos.history import ConditionKind, End, Event, Invocation, Kind, Level, Note


class Script:
    """Builds a history. An operation that was begun may end later, or never.

    Attributes:
        events: the events so far.
    """

    def __init__(self) -> None:
        self.events: list[Event] = []
        self._at = 0
        self._operations = 0

    def begin(
        self,
        client: int,
        kind: Kind,
        key: str,
        value: str = "",
        *,
        condition: ConditionKind | None = None,
        expected: int | None = None,
        level: Level | None = None,
        token: int | None = None,
        max_lag_ms: int | None = None,
    ) -> int:
        """Begin an operation, and return its number."""
        self._operations += 1
        self.events.append(
            Invocation(
                operation=self._operations,
                process=client,
                at=self._tick(),
                kind=kind,
                key=key,
                value=value,
                condition=condition,
                expected=expected,
                level=level or ("linearizable" if kind == "get" else None),
                token=token,
                max_lag_ms=max_lag_ms,
            )
        )
        return self._operations

    def ok(
        self, operation: int, version: int | None, value: str = "", *, token: int | None = None, held: bool = True
    ) -> None:
        """End an operation with an answer. By default, the token has the revision `version`."""
        token = version if token is None else token
        self.events.append(
            End(
                operation=operation,
                at=self._tick(),
                event="ok",
                version=version,
                value=value,
                token=token,
                held=held,
            )
        )

    def refuse_again(self, operation: int) -> None:
        """End an operation with a replayed 412, which names no version."""
        self.events.append(End(operation=operation, at=self._tick(), event="ok", held=False, replayed=True))

    def lose(self, operation: int) -> None:
        """End an operation with an unknown outcome."""
        self.events.append(End(operation=operation, at=self._tick(), event="info"))

    def fail(self, operation: int) -> None:
        """End an operation that certainly had no effect."""
        self.events.append(End(operation=operation, at=self._tick(), event="fail"))

    def put(self, client: int, key: str, value: str, version: int) -> None:
        """Add an acknowledged put."""
        self.ok(self.begin(client, "put", key, value), version)

    def delete(self, client: int, key: str, version: int) -> None:
        """Add an acknowledged deletion."""
        self.ok(self.begin(client, "delete", key), version)

    def get(
        self,
        client: int,
        key: str,
        version: int | None,
        value: str = "",
        *,
        level: Level = "linearizable",
        token: int | None = None,
        sent: int | None = None,
    ) -> None:
        """Add an answered read."""
        self.ok(self.begin(client, "get", key, level=level, token=sent), version, value, token=token)

    def note(self, text: str) -> None:
        """Add an action of the nemesis."""
        self.events.append(Note(at=self._tick(), text=text))

    def wait(self, *, seconds: float) -> None:
        """Let time pass before the next event."""
        self._at += int(seconds * 1e9)

    def _tick(self) -> int:
        self._at += 1000
        return self._at
