"""`make demo` shows the store on this machine, and then the operator on a real cluster.

    python3 -m demo                 show both parts
    python3 -m demo cluster         show the second part, on the cluster that the environment names
    python3 -m demo kubernetes      show a hosted control plane (`make demo-kubernetes`)
    python3 -m demo control-plane   the same, on the cluster that the environment names
    python3 -m demo undo            show how a deleted prefix comes back (`make demo-undo`)
    python3 -m demo remove          remove what the demos left

`python3 -m demo --context NAME` shows only part two, on that context of kubectl. `remove` takes the same option.

The cluster of part two is built during part one. This program uses only the standard library, because it starts before
there is a virtual environment.
"""

import argparse
import fcntl
import os
import shlex
import signal
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from types import FrameType

from demo import cluster_story, control_plane_story, scaling_story
from demo.cluster_build import (
    HOSTING_COMMANDS,
    HOSTING_TESTBED,
    HOSTING_TESTBED_NAME,
    TESTBED,
    TESTBED_NAME,
    ClusterBuild,
    obstacle_to_cluster,
)
from demo.cluster_story import CURL, STORE, ClusterStory
from demo.contexts import select_context, suggest_commands
from demo.image import IMAGE, find_loader
from demo.installation import MANIFEST, NAMESPACE, OPERATOR_NAMESPACE, STORES, Installation
from demo.replica_story import NAMES, ReplicaStory
from demo.replicas import replicas_in_temporary_folder
from demo.terminal import LOGS, DemoFailed, Terminal, require_programs
from demo.undo_story import UndoStory
from tools.diagnosis import sections
from tools.environment import Environment, EnvironmentIncomplete, has_own_cluster, parse_environment
from tools.testbed_reservation import TestbedInUse, reserve_testbeds

_INSTALL = ("make", ".venv/.programs")


def show() -> None:
    """Show both parts; part two only if there is a cluster or this machine can run one."""
    require_programs("bash", "curl", "make")
    own_cluster = has_own_cluster(os.environ)
    if own_cluster:
        require_programs(*cluster_story.PROGRAMS)
    obstacle = None if own_cluster else obstacle_to_cluster()
    LOGS.mkdir(parents=True, exist_ok=True)
    with ExitStack() as stack:
        terminal = stack.enter_context(Terminal({}))
        terminal.say("Part one: three replicas of the store on this machine. No Kafka, no cluster.")
        build = None
        if not own_cluster and not obstacle:
            stack.enter_context(reserve_testbeds([TESTBED_NAME]))
            build = stack.enter_context(ClusterBuild(LOGS / "cluster.log"))
            print(f"The cluster of part two is being built in the background (log: {LOGS}/cluster.log).")
        terminal.run_step("Install the programs", _INSTALL, log=LOGS / "replica.log", usual_seconds=30)
        with replicas_in_temporary_folder(*NAMES) as replicas:
            ReplicaStory(terminal, replicas).tell()
        if obstacle:
            terminal.say("Part two shows the operator on a Kubernetes cluster.")
            print(f"The demo cannot start a cluster of its own: {obstacle}.\n{suggest_commands('demo')}")
            return
        terminal.say("Part two: the operator on a Kubernetes cluster.")
        if build:
            build.follow()
            _run_or_exit([*TESTBED, "sh", sys.executable, "-m", "demo", "cluster"])
        else:
            show_cluster()
    print_next_steps(parse_environment(os.environ) if own_cluster else None)


def show_cluster() -> None:
    """Show part two on the cluster that the environment names."""
    environment = parse_environment(os.environ)
    namespace = "default" if environment.testbed else NAMESPACE
    with _open_terminal(environment, namespace) as terminal:
        if not environment.testbed:
            Installation(terminal, environment).create_namespace()
        _show_operator(terminal, environment, namespace)


def show_on_context(context: str, image: str | None) -> None:
    """Show part two on the named cluster, with a broker of its own. Without `image`, build one and load it."""
    require_programs("curl")
    environment = select_context(context, image=image or IMAGE, target="demo")
    with _lock_checkout():
        with Terminal({}) as terminal:
            installation = Installation(terminal, environment)
            installation.check()
            loader = None if image else find_loader(terminal, environment)
            terminal.say(f"The demo runs on {context}. `{_build_removal_command(context)}` removes what it adds.")
            installation.start_broker()  # the node pulls its image during the build
            if loader:
                loader.build_and_load(terminal)
        with _open_terminal(environment, NAMESPACE) as terminal:
            Installation(terminal, environment).await_broker()
            _show_operator(terminal, environment, NAMESPACE)
    print_next_steps(environment)


def _show_operator(terminal: Terminal, environment: Environment, namespace: str) -> None:
    Installation(terminal, environment).install_operator()
    ClusterStory(terminal, environment, namespace=namespace).tell()
    scaling_story.ScalingStory(terminal, environment, namespace=namespace).tell()


@contextmanager
def _lock_checkout() -> Iterator[None]:
    """Refuse a second demo on a named cluster, because both would write the same manifests and credentials."""
    LOGS.mkdir(parents=True, exist_ok=True)
    with (LOGS / "lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise DemoFailed("another demo runs in this folder: wait for it, or end it") from None
        yield


def _build_removal_command(context: str | None) -> str:
    return f"make demo-down CONTEXT={shlex.quote(context)}" if context else "make demo-down"


def show_undo() -> None:
    """Show an undo on three replicas of this machine."""
    require_programs("bash", "make")
    LOGS.mkdir(parents=True, exist_ok=True)
    with replicas_in_temporary_folder(*NAMES) as replicas:
        urls = ",".join(map(replicas.data_address, NAMES))
        with Terminal({"SLKV_URL": urls, "PATH": f"{Path('.venv/bin').absolute()}:{os.environ['PATH']}"}) as terminal:
            terminal.run_step("Install the programs", _INSTALL, log=LOGS / "replica.log", usual_seconds=30)
            UndoStory(terminal, replicas).tell(NAMES)


def show_kubernetes() -> None:
    """Show a hosted control plane, on the user's cluster or on a testbed."""
    LOGS.mkdir(parents=True, exist_ok=True)
    commands = [f"{control_plane_story.PORT_FORWARD} &", f"{control_plane_story.TENANT_KUBECTL} get configmaps"]
    if has_own_cluster(os.environ):
        show_control_plane()
    elif obstacle := obstacle_to_cluster():
        raise DemoFailed(f"this machine cannot run a cluster: {obstacle}; CONTRIBUTING.md says how to use your own")
    else:
        with reserve_testbeds([HOSTING_TESTBED_NAME]), ClusterBuild(LOGS / "hosting.log", HOSTING_COMMANDS) as build:
            build.follow()
            _run_or_exit([*HOSTING_TESTBED, "sh", sys.executable, "-m", "demo", "control-plane"])
        commands.insert(0, f"{' '.join(HOSTING_TESTBED)} sh    # a shell with kubectl and the cluster")
    print("\nThe control plane keeps running. Use it:\n", *commands, sep="\n  ")
    print("\nRemove it: make demo-down")


def show_control_plane() -> None:
    """Show a hosted control plane on the cluster that the environment names."""
    require_programs(*control_plane_story.PROGRAMS)
    environment = parse_environment(os.environ)
    with _open_terminal(environment, control_plane_story.NAMESPACE) as terminal:
        control_plane_story.ControlPlaneStory(terminal, environment).tell()


def _run_or_exit(command: Sequence[str]) -> None:
    if status := subprocess.run(command, check=False).returncode:  # the program has said why
        sys.exit(status)


@contextmanager
def _open_terminal(environment: Environment, namespace: str) -> Iterator[Terminal]:
    """Yield a terminal for the cluster.

    Raises:
        DemoFailed: The message names a file with the objects, events and logs of the cluster.
    """
    LOGS.mkdir(parents=True, exist_ok=True)
    with Terminal({"KUBECONFIG": environment.kubeconfig}) as terminal:
        try:
            yield terminal
        except DemoFailed as error:
            log = LOGS / "diagnosis.log"
            found = sections(environment, namespace=namespace, operator_namespace=OPERATOR_NAMESPACE)
            log.write_text("".join(f"---- {title}\n{text}\n\n" for title, text in found))
            raise DemoFailed(f"{error} (log: {log})") from error


def print_next_steps(own_cluster: Environment | None) -> None:
    """Print how to use the cluster, and how to remove what the demo left."""
    kubectl = f"{own_cluster.kubectl} --namespace {NAMESPACE}" if own_cluster else "kubectl"
    lines = [
        "",
        f"The store {STORE} keeps running. Use it:",
        "",
        *([] if own_cluster else [f"  {' '.join(TESTBED)} sh    # a shell with kubectl and the cluster"]),
        f"  {kubectl} get slkv,pods",
        f"  {kubectl} port-forward service/{STORE} 8080:443 &",
        f"  {CURL} https://localhost:8080/v1/kv/greeting",
        "",
        f"Remove it: {_build_removal_command(own_cluster.context if own_cluster else None)}",
    ]
    print("\n".join(lines))


def remove() -> None:
    """Remove what the demos left. On a user's cluster, the operator, the topics and the tenant's keys stay."""
    if not has_own_cluster(os.environ):
        if sys.platform == "linux" and os.geteuid() == 0:
            _remove_credentials(control_plane_story.KUBECONFIG)
            _run_or_exit([*HOSTING_TESTBED, "down"])
            _run_or_exit([*TESTBED, "down"])
            print("The demos' own clusters are removed. For a cluster of yours: make demo-down CONTEXT=NAME")
            return
        raise DemoFailed(f"nothing was removed. {suggest_commands('demo-down')}")
    _remove_credentials(control_plane_story.KUBECONFIG)
    environment = parse_environment(os.environ)
    with Terminal({"KUBECONFIG": environment.kubeconfig}) as terminal:
        Installation(terminal, environment).remove_stores()
        if terminal.run_quietly(f"kubectl get namespace {control_plane_story.NAMESPACE} --ignore-not-found"):
            terminal.run(control_plane_story.REMOVE)
    print(
        f"The topic {NAMESPACE}.{STORE} and the operator are still there. After `make demo-kubernetes`, so are its "
        f"topic and the namespace {control_plane_story.NAMESPACE}, which has the key that decrypts this topic.\n"
        f"To remove the operator and every store of this cluster: kubectl delete --filename {MANIFEST}"
    )


def remove_from_context(context: str) -> None:
    """Remove what the demo has added to the named cluster."""
    environment = select_context(context, image=IMAGE, target="demo-down")
    with _lock_checkout(), Terminal({}) as terminal:
        installation = Installation(terminal, environment)
        installation.remove_stores()
        installation.remove_operator()
        _remove_credentials()
    print(f"Nothing else of the demo is on {context}. Images stay cached on the nodes and on this machine.")


def _remove_credentials(*others: str) -> None:
    for saved in (*others, *(f"{LOGS}/{store}.{suffix}" for store in STORES for suffix in ("curlrc", "ca.crt"))):
        Path(saved).unlink(missing_ok=True)


def main() -> int:
    """Do what the command line asks, and return the exit status."""
    signal.signal(signal.SIGTERM, _interrupt)
    inner_actions = {"cluster": show_cluster, "control-plane": show_control_plane}
    actions = {**inner_actions, "show": show, "kubernetes": show_kubernetes, "undo": show_undo, "remove": remove}
    parser = argparse.ArgumentParser("demo", description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("action", nargs="?", choices=actions, default="show")
    parser.add_argument("--context", help="a context of kubectl")
    parser.add_argument("--image", help="with --context: an image that the nodes have or can pull")
    options = parser.parse_args()
    try:
        if options.context is None:
            actions[options.action]()
        elif options.action == "show":
            show_on_context(options.context, options.image)
        elif options.action == "remove":
            remove_from_context(options.context)
        else:
            raise DemoFailed("this demo takes no CONTEXT; CONTRIBUTING.md says how to use your own cluster and Kafka")
    except (DemoFailed, EnvironmentIncomplete, TestbedInUse) as error:
        print(f"\nThe demo stopped: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        if options.action not in inner_actions:  # the outer program prints this message itself
            removal = _build_removal_command(options.context)
            print(f"\nInterrupted. The next run continues with what is built; `{removal}` removes what it started.")
        return 130
    return 0


def _interrupt(number: int, frame: FrameType | None) -> None:
    raise KeyboardInterrupt


if __name__ == "__main__":
    sys.exit(main())
