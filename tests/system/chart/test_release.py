"""The chart and the install.yaml of a release install the image from the release's registry."""

import re
from pathlib import Path

from tools.commands import run
from tools.release import VERSION, write_installers


def test_operator_and_replicas_use_the_released_image(tmp_path: Path) -> None:
    write_installers(tmp_path, repository="registry.example/team/sharedlogkv", helm="helm")
    chart = run("helm", "template", str(tmp_path / f"sharedlogkv-{VERSION}.tgz"), "--kube-version", "1.34.0")
    for manifests in (chart, (tmp_path / "install.yaml").read_text()):
        assert re.findall(rf"([\w./]+)/sharedlogkv:{VERSION}", manifests) == ["registry.example/team"] * 2
