"""Faults: the table of what `testbed fault` can break and mend, and how.

A fault acts on the state under the instance's lock. What takes a while to work again (a broker, a node, the API server)
is awaited after the lock is released, so that tests can mend two things at once.
"""

import signal
from collections.abc import Callable
from dataclasses import dataclass

from . import control_plane, kafka, layout, network, node, storage
from .errors import TestbedError
from .hosts import Hosts

Act = Callable[[Hosts, list[str]], None]


@dataclass(frozen=True, slots=True)
class Fault:
    """One fault, or the mending of one."""

    arguments: str  # as the help shows them: N is a number, HOST and PROCESS are names, [...] may be left out
    help: str
    act: Act
    wait: Act | None = None  # returns when what was mended works again

    def check(self, name: str, arguments: list[str]) -> None:
        """Refuses a wrong number of arguments."""
        words = self.arguments.split()
        least = sum(not word.startswith("[") for word in words)
        if not least <= len(arguments) <= len(words):
            raise TestbedError(f"usage: testbed fault {name} {self.arguments}")


def _number(arguments: list[str]) -> int:
    if not arguments[0].isdecimal():
        raise TestbedError(f"{arguments[0]!r} is no number: give that of a node or broker, such as 2")
    return int(arguments[0])


def _node(arguments: list[str]) -> str:
    return layout.node_name(_number(arguments))


def _broker(arguments: list[str]) -> str:
    return layout.broker_name(_number(arguments))


def _host(arguments: list[str]) -> str:
    return layout.host_name(_number(arguments))


def _known(hosts: Hosts, name: str) -> str:
    if name not in hosts.state.hosts:
        raise TestbedError(f"there is no host {name}; there are {', '.join(hosts.state.hosts)}")
    return name


def _partition(hosts: Hosts, name: str) -> None:
    _known(hosts, name)
    network.cut(hosts.instance, name, [other for other in hosts.state.hosts if other != name])


def _cut(hosts: Hosts, names: list[str]) -> None:
    first, second = (_known(hosts, name) for name in names)
    network.cut(hosts.instance, first, [second])


def _drop(hosts: Hosts, names: list[str]) -> None:
    sender, receiver = (_known(hosts, name) for name in names)
    network.drop(hosts.instance, sender, receiver)


def _heal(hosts: Hosts, names: list[str]) -> None:
    network.heal(hosts.instance, _known(hosts, names[0]) if names else None)


def _redirect(hosts: Hosts, names: list[str]) -> None:
    address, target = (hosts.state.hosts[_known(hosts, name)].address for name in names[1:])
    network.redirect(hosts.instance, _known(hosts, names[0]), address=address, target=target)


def _start_node(hosts: Hosts, arguments: list[str]) -> None:
    if hosts.state.hosts[_known(hosts, _node(arguments))].init.alive():
        raise TestbedError(f"{_node(arguments)} runs; pull its plug first, with node-kill")
    node.restart(hosts, _number(arguments))


def _start_api_server(hosts: Hosts, _: list[str]) -> None:
    hosts.start("kube-apiserver")
    control_plane.await_api_server(hosts)
    # After an outage, kube-proxy may wait a minute before it watches again. New Services would not work until then.
    proxy = f"kube-proxy-{layout.CLIENT}"
    if proxy in hosts.state.processes and hosts.state.processes[proxy].pid.alive():
        hosts.signal(proxy, signal.SIGKILL)
        hosts.start(proxy)


def _cut_log(hosts: Hosts, arguments: list[str]) -> None:
    name, topic, offset = arguments
    if not offset.isdecimal():
        raise TestbedError(f"{offset!r} is no offset: give a number, such as 120")
    if name not in hosts.state.processes or hosts.state.processes[name].pid.alive():
        raise TestbedError(f"{name} is no broker that was killed; kill one first, with proc-kill")
    kafka.cut_log(hosts.instance.run / name, topic, int(offset))


def _signal(name: Callable[[list[str]], str], number: signal.Signals) -> Act:
    return lambda hosts, arguments: hosts.signal(name(arguments), number)


def _freeze(*, frozen: bool) -> Act:
    return lambda hosts, arguments: hosts.freeze(_known(hosts, _node(arguments)), frozen=frozen)


def _parse_assignment(text: str) -> tuple[str, str]:
    name, is_assignment, value = text.partition("=")
    if not name or not is_assignment:
        raise TestbedError(f"{text!r} is not of the form NAME=VALUE")
    return name, value


def _process(arguments: list[str]) -> str:
    return arguments[0]


def _api_server(_: list[str]) -> str:
    return "kube-apiserver"


_KILL, _TERM, _STOP, _CONT = signal.SIGKILL, signal.SIGTERM, signal.SIGSTOP, signal.SIGCONT

FAULTS: dict[str, Fault] = {
    "broker-kill": Fault("N", "SIGKILL a broker", _signal(_broker, _KILL)),
    "broker-stop": Fault(
        "N", "SIGTERM a broker (controlled shutdown); returns when it has ended", _signal(_broker, _TERM)
    ),
    "broker-start": Fault(
        "N",
        "start a broker again on its data; returns when it accepts connections",
        lambda hosts, arguments: hosts.start(_broker(arguments)),
        lambda hosts, arguments: kafka.await_started(hosts, _number(arguments)),
    ),
    "broker-pause": Fault("N", "SIGSTOP a broker", _signal(_broker, _STOP)),
    "broker-resume": Fault("N", "SIGCONT a broker", _signal(_broker, _CONT)),
    "log-cut": Fault("PROCESS TOPIC OFFSET", "a killed broker loses its records from this offset on", _cut_log),
    "broker-partition": Fault("N", "no packet to or from a broker", lambda hosts, a: _partition(hosts, _broker(a))),
    "node-partition": Fault("N", "no packet to or from a node", lambda hosts, a: _partition(hosts, _node(a))),
    "host-partition": Fault("N", "no packet to or from a host", lambda hosts, a: _partition(hosts, _host(a))),
    "node-pause": Fault("N", "freeze a node: kubelet, containerd and every pod", _freeze(frozen=True)),
    "node-resume": Fault("N", "thaw a node", _freeze(frozen=False)),
    "node-kill": Fault("N", "pull the plug of a node", lambda hosts, a: hosts.stop_host(_known(hosts, _node(a)))),
    "node-start": Fault(
        "N",
        "boot a node again on its disk; returns when it is Ready",
        _start_node,
        lambda hosts, arguments: node.await_ready(hosts, _number(arguments)),
    ),
    "apiserver-stop": Fault("", "SIGKILL the API server", _signal(_api_server, _KILL)),
    "apiserver-start": Fault("", "start the API server again; returns when it is ready", _start_api_server),
    "storage-new": Fault(
        "etcd|store",
        "start an empty etcd or store, in place of an earlier one",
        lambda hosts, arguments: storage.start_empty(hosts, arguments[0]),
    ),
    "cut": Fault("HOST HOST", "no packet between two hosts (cp, client, nodeN, kafkaN, hostN)", _cut),
    "drop": Fault("HOST HOST", "no packet from the first host to the second one", _drop),
    "heal": Fault("[HOST]", "undo partitions, cuts and drops: those of one host, or all", _heal),
    "redirect": Fault("HOST HOST HOST", "the first host finds the third at port 9092 of the second", _redirect),
    "redirect-end": Fault(
        "HOST",
        "undo the redirects of a host; its open connections stay at the wrong host",
        lambda hosts, arguments: network.end_redirects(hosts.instance, _known(hosts, arguments[0])),
    ),
    "proc-kill": Fault(
        "PROCESS", "SIGKILL a process that `status` lists, such as kubelet-node1", _signal(_process, _KILL)
    ),
    "proc-stop": Fault("PROCESS", "SIGTERM it; returns when it has ended", _signal(_process, _TERM)),
    "proc-start": Fault("PROCESS", "start it again", lambda hosts, arguments: hosts.start(arguments[0])),
    "proc-env": Fault(
        "PROCESS NAME=VALUE",
        "set an environment variable from the next start on; an empty value removes it",
        lambda hosts, arguments: hosts.set_variable(arguments[0], *_parse_assignment(arguments[1])),
    ),
    "proc-option": Fault(
        "PROCESS NAME=VALUE",
        "set the option --NAME from the next start on",
        lambda hosts, arguments: hosts.set_option(arguments[0], *_parse_assignment(arguments[1])),
    ),
    "proc-pause": Fault("PROCESS", "SIGSTOP it", _signal(_process, _STOP)),
    "proc-resume": Fault("PROCESS", "SIGCONT it", _signal(_process, _CONT)),
}


def describe() -> str:
    """The table as the help shows it."""
    return "\n".join(f"  {f'{name} {fault.arguments}':32}{fault.help}" for name, fault in FAULTS.items())
