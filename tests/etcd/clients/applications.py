"""One small application for each client library, with the library's default settings.

An application gets the `ETCDCTL_` variables of a user's Secret, `KEY` and `TTL`. It watches the key, keeps a lease with
this TTL alive, and counts the key up under this lease. It prints `put N` and `event N`. Any other line is a failure.
"""

import os
import re
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from tests.etcd.clients import programs
from tests.etcd.support.programs import APPLICATION, ETCDCTL
from tests.recipes.shell import Job, Shell

TTL_SECONDS: Final = 15

_ETCDCTL: Final = """
lease=$(etcdctl lease grant "$TTL" | cut -d ' ' -f 2)
revision=$(etcdctl get "$KEY" --write-out=fields | sed -n 's/^"Revision" : //p')
(etcdctl lease keep-alive "$lease" >/dev/null; echo "the lease has ended") &
(etcdctl watch "$KEY" --rev "$revision" | sed --unbuffered -n 's/^[0-9]/event &/p'; echo "the watch has ended") &
for ((number = 0; ; number++)); do
  etcdctl put "$KEY" "$number" --lease "$lease" >/dev/null
  echo "put $number"
  sleep 0.5
done
"""
_NODE: Final = f"NODE_PATH={programs.NODE_ETCD3}/node_modules node --no-deprecation"
_JAVA: Final = "java -XX:TieredStopAtLevel=1 -Dslf4j.internal.verbosity=ERROR -Djava.util.logging.config.file=/dev/null"
COMMANDS: Final = {
    "go": str(APPLICATION),
    "etcdctl": f"PATH={ETCDCTL.parent}:$PATH{_ETCDCTL}",
    "debian-etcdctl": f"PATH={programs.UNPACKED_ETCDCTL}/usr/bin:$PATH{_ETCDCTL}",
    "etcd3gw": f"PYTHONPATH={programs.ETCD3GW} {programs.PYTHON} -P {programs.SOURCES}/etcd3gw_application.py",
    "node": f"{_NODE} {programs.SOURCES}/node/application.js",
    "jetcd": f"{_JAVA} -cp '{programs.JETCD}/*' {programs.SOURCES}/java/Application.java",
}


@dataclass
class Application:
    """A running application. `events` is the number of events that were checked at its end."""

    job: Job
    events: int = 0

    def check(self) -> None:
        """Wait for one more write and its event. Raises `AssertionError` if anything has failed or is missing."""
        number = len(re.findall(r"^put ", self.job.log.read_text(), re.MULTILINE)) + 1
        *lines, _ = self.job.await_output(rf"^event {number}\n").string.split("\n")
        failures = [line for line in lines if not re.fullmatch(r"(put|event) \d+", line)]
        assert not failures, failures
        events = [int(line.removeprefix("event ")) for line in lines if line.startswith("event ")]
        assert events == list(range(len(events))), events
        self.events = len(events)


@contextmanager
def running_application(name: str, folder: Path, variables: Mapping[str, str]) -> Iterator[Application]:
    """Yield one of `COMMANDS` once it has got its first event, and check it afterwards."""
    (folder / name).mkdir()
    environ = {"PATH": os.environ["PATH"], "KEY": f"counted-by-{name}", "TTL": str(TTL_SECONDS), **variables}
    with closing(Shell(folder / name, environ)) as shell:
        application = Application(shell.start(COMMANDS[name]))
        application.job.await_output(r"^event 0$")
        yield application
        application.check()
        application.job.log.write_text("")  # The shell would print thousands of lines that have passed.
