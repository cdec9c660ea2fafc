"""How `make demo CONTEXT=...` selects the cluster and brings the image there. The other programs are stand-ins."""

import base64
import fcntl
import json

import pytest

from demo.image import IMAGE, find_loader
from demo.installation import CRD, LABEL, Installation
from demo.terminal import LOGS, DemoFailed, Terminal
from tests.support.laptop import temporary_laptop
from tools.environment import Environment
from tools.project import VERSION

MINIKUBE = {"metadata": {"labels": {"minikube.k8s.io/name": "work"}}, "spec": {}}
CLOUD = {"metadata": {}, "spec": {"providerID": "aws:///zone/instance"}}


@pytest.fixture
def laptop(monkeypatch):
    with temporary_laptop() as laptop, monkeypatch.context() as patch:
        patch.chdir(laptop.folder)
        patch.setenv("PATH", f"{laptop.folder}/bin")
        patch.setenv("HOME", str(laptop.folder))
        patch.delenv("MINIKUBE_HOME", raising=False)
        LOGS.mkdir(parents=True)
        laptop.add_stand_in("docker")
        laptop.add_stand_in("podman")
        add_cluster(laptop, CLOUD)
        yield laptop


def add_cluster(laptop, node):
    script = f"""case "$*" in
        *get-contexts*) echo kind-kind; echo 'my cloud';;
        *'get nodes'*) echo '{json.dumps({"items": [node]})}';;
        *'config view'*) echo {base64.b64encode(b"our CA").decode()};;
    esac"""
    laptop.add_stand_in("kubectl", script)


def add_kind(laptop, provider="docker", ca=b"our CA\n"):
    add_cluster(laptop, {"metadata": {}, "spec": {"providerID": f"kind://{provider}/work/work-control-plane"}})
    kubeconfig = f"certificate-authority-data: {base64.b64encode(ca).decode()}"
    laptop.add_stand_in("kind", f'[ "$KIND_EXPERIMENTAL_PROVIDER" = {provider} ] && echo {kubeconfig}')


def add_minikube(laptop, ca="our CA\n", folder=".minikube", listed=IMAGE):
    add_cluster(laptop, MINIKUBE)
    (laptop.folder / folder).mkdir(parents=True)
    (laptop.folder / folder / "ca.crt").write_text(ca)
    laptop.add_stand_in("minikube", f"echo {listed}")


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
    add_minikube(laptop)
    laptop.add_stand_in("docker", "exit 1")
    build_and_load()
    *_, save, load, _ = laptop.list_calls()
    assert save == f"podman save --output {load.removeprefix('minikube --profile work image load ')} {IMAGE}"


@pytest.mark.parametrize("local", [{"ca": "another CA"}, {"folder": "elsewhere"}])
def test_a_remote_minikube_leaves_the_local_profile_of_its_name_alone(laptop, local):
    add_minikube(laptop, **local)
    with pytest.raises(DemoFailed, match="no kind or minikube cluster of this machine"):
        build_and_load()
    assert all(call.startswith("kubectl --context renamed ") for call in laptop.list_calls())


@pytest.mark.parametrize("home", ["disk", "disk/.minikube"])
def test_minikube_may_have_another_home_and_list_the_image_with_a_registry(laptop, monkeypatch, home):
    add_minikube(laptop, folder="disk/.minikube", listed=f"docker.io/{IMAGE}")
    with monkeypatch.context() as patch:
        patch.setenv("MINIKUBE_HOME", str(laptop.folder / home))
        build_and_load()
    assert laptop.list_calls()[-2].startswith("minikube --profile work image load ")


def test_the_brokers_image_names_its_registry_as_cri_o_requires(laptop):
    manifest = (laptop.folder / "examples/kafka.yaml").read_text()
    assert manifest.count("image: docker.io/") == manifest.count("image: ") > 0


def build_crd(*fields, labels=()):
    schema = {"properties": {"spec": {"properties": {field: {} for field in fields}}}}
    spec = {"versions": [{"name": "v1alpha1", "schema": {"openAPIV3Schema": schema}}]}
    return {"kind": "CustomResourceDefinition", "metadata": {"name": CRD, "labels": dict(labels)}, "spec": spec}


def build_operator(version, labels=()):
    metadata = {"name": "theirs", "labels": {"app.kubernetes.io/version": version, **dict(labels)}}
    return {
        "kind": "Deployment",
        "metadata": metadata,
        "spec": {"replicas": 1, "template": {"spec": {"containers": []}}},
    }


def add_installation(laptop, operators, crd):
    """The checkout's CRD has the fields `old` and `new`."""
    script = f"""case "$*" in
        *get-contexts*) echo kind-kind;;
        *'get deployments'*) echo '{json.dumps({"items": operators})}';;
        *'get customresourcedefinition'*) echo '{json.dumps(crd)}';;
        *'label --local'*) cat > /dev/null; echo '{json.dumps(build_crd("old", "new"))}';;
    esac"""
    laptop.add_stand_in("kubectl", script)


@pytest.mark.parametrize(
    ("operators", "crd", "older"),
    [
        ([build_operator("0.3.0")], build_crd("old", "new"), "Deployment theirs"),
        ([build_operator(VERSION)], build_crd("old"), f"CustomResourceDefinition {CRD}"),
        ([], build_crd("old"), f"CustomResourceDefinition {CRD}"),
    ],
)
def test_an_older_release_of_the_user_stops_the_demo_before_any_change(laptop, operators, crd, older):
    add_installation(laptop, operators, crd)
    assert f"a release before {VERSION} ({older})" in laptop.make("demo", "CONTEXT=kind-kind", fails=True)
    assert all(" get" in call or " --local " in call for call in laptop.list_calls())


@pytest.mark.parametrize(
    ("operator", "crd"),
    [
        (build_operator(VERSION), build_crd("old", "new")),
        (build_operator("10.0.0"), build_crd("old", "new", "newer")),
        (build_operator("0.3.0", {LABEL: "true"}), build_crd("old", labels={LABEL: "true"})),
    ],
)
def test_a_current_release_or_the_demos_own_is_accepted(laptop, operator, crd):
    add_installation(laptop, [operator], crd)
    with Terminal({}) as terminal:
        Installation(terminal, Environment("", "", IMAGE, context="kind-kind")).check()
    assert any("get customresourcedefinition" in call for call in laptop.list_calls())


def test_a_silent_failure_of_minikube_is_noticed(laptop):
    add_minikube(laptop, listed="")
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
