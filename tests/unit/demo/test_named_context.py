"""How `make demo CONTEXT=...` selects the cluster and brings the image there. The other programs are stand-ins."""

import base64
import fcntl
import json

import pytest

from demo.image import IMAGE, find_loader
from demo.terminal import LOGS, DemoFailed, Terminal
from tests.support.laptop import temporary_laptop
from tools.environment import Environment

MINIKUBE = {"metadata": {"labels": {"minikube.k8s.io/name": "work"}}, "spec": {}}
CLOUD = {"metadata": {}, "spec": {"providerID": "aws:///zone/instance"}}


@pytest.fixture
def laptop(monkeypatch):
    with temporary_laptop() as laptop, monkeypatch.context() as patch:
        patch.chdir(laptop.folder)
        patch.setenv("PATH", f"{laptop.folder}/bin")
        LOGS.mkdir(parents=True)
        laptop.add_stand_in("docker")
        laptop.add_stand_in("podman")
        add_cluster(laptop, CLOUD)
        yield laptop


def add_cluster(laptop, node):
    script = f"""case "$*" in
        *get-contexts*) echo kind-kind; echo 'my cloud';;
        *'get nodes'*) echo '{json.dumps({"items": [node]})}';;
        *kube-root-ca*) echo '{json.dumps({"data": {"ca.crt": "our CA"}})}';;
    esac"""
    laptop.add_stand_in("kubectl", script)


def add_kind(laptop, provider="docker", ca=b"our CA\n"):
    add_cluster(laptop, {"metadata": {}, "spec": {"providerID": f"kind://{provider}/work/work-control-plane"}})
    kubeconfig = f"certificate-authority-data: {base64.b64encode(ca).decode()}"
    laptop.add_stand_in("kind", f'[ "$KIND_EXPERIMENTAL_PROVIDER" = {provider} ] && echo {kubeconfig}')


def build_and_load():
    with Terminal({}) as terminal:
        find_loader(terminal, Environment("", "", IMAGE, context="renamed")).build_and_load(terminal)


@pytest.mark.parametrize("engine", ["docker", "podman"])
def test_kind_gets_an_uncompiled_image_from_its_own_engine(laptop, engine):
    add_kind(laptop, engine)
    build_and_load()
    *_, build, save, load = laptop.list_calls()
    archive = load.removeprefix("kind load image-archive --name work ")
    assert build.startswith(f"{engine} build --build-arg COMPILE=0 ")
    assert build.endswith(f"--tag {IMAGE} .")
    assert save == f"{engine} save --output {archive} {IMAGE}"


def test_another_kind_cluster_of_the_same_name_gets_no_image(laptop):
    add_kind(laptop, ca=b"another CA")
    with pytest.raises(DemoFailed, match="no kind or minikube cluster of this machine"):
        build_and_load()


def test_a_profile_of_minikube_gets_the_image_from_the_engine_that_runs(laptop):
    add_cluster(laptop, MINIKUBE)
    laptop.add_stand_in("minikube", f"echo {IMAGE}")
    laptop.add_stand_in("docker", "exit 1")
    build_and_load()
    *_, save, load, _ = laptop.list_calls()
    assert save == f"podman save --output {load.removeprefix('minikube --profile work image load ')} {IMAGE}"


def test_a_silent_failure_of_minikube_is_noticed(laptop):
    add_cluster(laptop, MINIKUBE)
    laptop.add_stand_in("minikube")
    with pytest.raises(DemoFailed, match="the cluster lacks"):
        build_and_load()


@pytest.mark.parametrize(
    ("script", "message"), [("exit 1", "start docker"), ("echo no space; [ $1 = info ]", "image failed: no space")]
)
def test_a_failure_of_docker_is_explained(laptop, script, message):
    add_kind(laptop)
    laptop.add_stand_in("docker", script)
    with pytest.raises(DemoFailed, match=message):
        build_and_load()


def test_another_cluster_is_only_read_until_an_image_is_named(laptop):
    shown = laptop.make("demo", "CONTEXT=my cloud", IMAGE="of-another-project", fails=True)
    assert "make demo CONTEXT='my cloud' IMAGE=" in shown
    assert {call.partition(" get ")[0] for call in laptop.list_calls()[1:]} == {"kubectl --context my cloud"}


@pytest.mark.parametrize(("target", "context"), [("demo", "kind"), ("demo", ""), ("demo-down", "kind")])
def test_an_unknown_context_is_answered_with_the_lines_to_type(laptop, target, context):
    shown = laptop.make(target, f"CONTEXT={context}", fails=True)
    assert f"  make {target} CONTEXT=kind-kind\n  make {target} CONTEXT='my cloud'\n" in shown
    assert laptop.list_calls() == ["kubectl config get-contexts --output name"] * 2


def test_an_exported_variable_names_no_cluster(laptop):
    laptop.add_stand_in("python")
    laptop.make("demo", "demo-down", "PYTHON=python", CONTEXT="kind-kind")
    assert laptop.list_calls() == ["python -m demo", "python -m demo remove"]


def test_a_second_demo_in_the_same_folder_is_refused(laptop):
    with (LOGS / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert "another demo runs" in laptop.make("demo", "CONTEXT=kind-kind", fails=True)
