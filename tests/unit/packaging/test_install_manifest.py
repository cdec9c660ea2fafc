"""dist/install.yaml installs the default image, and `make manifests` sets another one."""

import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

from tools.project import DEFAULT_IMAGE

REPOSITORY = Path(__file__).parents[3]
MANIFEST = REPOSITORY / "dist/install.yaml"


def make_manifests(folder: Path, *arguments: str) -> str:
    """Run `make manifests` in a copy of the repository and return the file that it writes."""
    shutil.copy(REPOSITORY / "Makefile", folder)
    shutil.copy(REPOSITORY / "pyproject.toml", folder)
    (folder / "dist").mkdir()
    shutil.copy(MANIFEST, folder / "dist")
    subprocess.run(["make", "manifests", *arguments], cwd=folder, env={"PATH": "/usr/bin:/bin"}, check=True)
    return (folder / "dist/install.yaml").read_text()


def test_make_manifests_without_an_image_sets_the_default_image(tmp_path: Path) -> None:
    assert make_manifests(tmp_path) == MANIFEST.read_text()


@pytest.mark.parametrize(
    "image", ["registry.example/team/sharedlogkv:1.2.3", f"registry.example/kv@sha256:{'0a' * 32}"]
)
def test_make_manifests_sets_the_image_of_operator_and_replicas_and_nothing_else(tmp_path: Path, image: str) -> None:
    text = make_manifests(tmp_path, f"IMAGE={image}")
    (deployment,) = [manifest for manifest in yaml.safe_load_all(text) if manifest["kind"] == "Deployment"]
    (operator,) = deployment["spec"]["template"]["spec"]["containers"]
    assert operator["image"] == image
    assert {"name": "SLKV_OPERATOR_REPLICA_IMAGE", "value": image} in operator["env"]
    assert text.replace(image, DEFAULT_IMAGE) == MANIFEST.read_text()


def test_the_chart_and_the_manifest_have_the_default_image() -> None:
    chart = REPOSITORY / "charts/sharedlogkv"
    version = yaml.safe_load((chart / "Chart.yaml").read_text())["appVersion"]
    repository = yaml.safe_load((chart / "values.yaml").read_text())["image"]["repository"]
    assert f"{repository}:{version}" == DEFAULT_IMAGE
    assert MANIFEST.read_text().count(DEFAULT_IMAGE) == 2
