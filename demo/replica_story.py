"""Part one of the demo: a write, a read at another replica, and a crash of the leader."""

import json
import time

from demo.replicas import Replicas
from demo.terminal import DemoFailed, Terminal, expect

NAMES = ("alice", "bob", "carol")
LEADER_SECONDS = 60.0


class ReplicaStory:
    """The steps, in order."""

    def __init__(self, terminal: Terminal, replicas: Replicas) -> None:
        self._terminal = terminal
        self._replicas = replicas

    def tell(self) -> None:
        """Show everything.

        Raises:
            DemoFailed: The store did not do what it promises.
        """
        terminal, replicas = self._terminal, self._replicas
        terminal.say("Three replicas share a log in a file. They elect a leader through that log.")
        terminal.say("They listen only on 127.0.0.1, without TLS and tokens. In part two, the operator sets up both.")
        for variable, value in replicas.environment.items():
            terminal.show(f"export {variable}={value}")
        for name in NAMES:
            self._start(name)
        leader = self._await_leader()
        follower, other = (name for name in NAMES if name != leader)
        terminal.say(f"The leader is {leader}. Write through {follower}, and read at {other}.")
        self._put(follower, "greeting", "hello")
        self._get(other, "greeting", "hello")
        terminal.say(f"The leader crashes. The data is still there, and {follower} and {other} elect the next leader.")
        terminal.show(f"kill -9 {replicas.process_id(leader)}")
        replicas.kill(leader)
        self._get(follower, "greeting", "hello", consistency="eventual")
        self._put(other, "greeting", "hello again")
        self._get(follower, "greeting", "hello again")
        terminal.say(f"{leader} starts again. It reads the whole log, and has the data.")
        self._start(leader)
        self._await_leader()
        self._get(leader, "greeting", "hello again")

    def _start(self, name: str) -> None:
        self._terminal.show(f"{self._replicas.command(name)} &")
        self._replicas.start(name)

    def _await_leader(self) -> str:
        """Return the leader's name as soon as all running replicas are ready and agree on it."""
        deadline = time.monotonic() + LEADER_SECONDS
        while time.monotonic() < deadline:
            leaders = {self._leader_seen_by(name) for name in self._replicas.running}
            leader = leaders.pop()
            if leader is not None and not leaders:
                return leader
            time.sleep(0.1)
        raise DemoFailed(f"the replicas did not agree on a leader within {LEADER_SECONDS:.0f} s")

    def _leader_seen_by(self, name: str) -> str | None:
        answer = self._terminal.run_quietly(f"curl -s {self._replicas.admin_address(name)}/status || true")
        if not answer:  # the replica does not listen yet
            return None
        status = json.loads(answer)
        leader = status["leader"]["name"]
        return leader if status["ready"] and isinstance(leader, str) else None

    def _put(self, name: str, key: str, value: str) -> None:
        address = self._replicas.data_address(name)
        shown = self._terminal.run(f"curl -si -X PUT --data-binary '{value}' {address}/v1/kv/{key}")
        expect(shown.startswith("HTTP/1.1 204"), "a write is answered with status 204")

    def _get(self, name: str, key: str, value: str, *, consistency: str = "linearizable") -> None:
        address = self._replicas.data_address(name)
        got = self._terminal.run(f"curl -s '{address}/v1/kv/{key}?consistency={consistency}'").strip()
        expect(got == value, f"{name} answers {value!r}, but it answered {got!r}")
