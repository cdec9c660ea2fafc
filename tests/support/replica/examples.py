"""Runs the examples in a page of the manual against a store, and compares their output with the page."""

import itertools
import re
import subprocess
import sys
import textwrap

from tests.support.replica.cli import list_examples, run_in_one_shell
from tests.support.replica.times import strip_times

_MARK = "--- end of command ---"
_PLAIN = re.compile(r"slkv [\w /-]+\n")


def check_curl(page, url, *, ignored_members=()):
    """Check the `console` blocks of a page of the HTTP API against an empty store with a leader.

    `ignored_members` are members of JSON objects that the page of an earlier release does not know.
    """

    def comparable(output):
        """Return the lines without ids, times and the date, which differ from run to run."""
        text = re.sub(r"(SLKV-Token: )[\w-]{1,64}:", r"\1ID:", output.replace("\r", ""))
        text = re.sub(r"(SLKV-Lag-Ms: |stalenessMs.:|remainingSeconds.:)[\d.]+", r"\1N", text)
        text = re.sub(r"\b[0-9a-f]{16}\b", "LEASE", text)
        text = re.sub(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z", "TIME", text)
        for name in ignored_members:
            text = re.sub(rf',"{name}":("[^"]*"|\d+)', "", text)
        return [line for line in text.strip("\n").split("\n") if not line.startswith("Date: ")]

    commands, expected = [], []
    for session in re.findall(r"^```console\n(.*?)^```$", page, re.DOTALL | re.MULTILINE):
        for part in re.split(r"^\$ ", session, flags=re.MULTILINE)[1:]:
            command, _, output = part.partition("\n")
            if output.endswith("^C\n"):  # the reader interrupts the command after these lines
                output = output.removesuffix("^C\n")
                # `kill` fails if the command has already ended on the closed pipe.
                command = f"head -n {len(output.splitlines())} <(exec {command} 2>&-); kill $! || true"
            commands.append(command)
            expected.append(comparable(output))
    assert len(commands) > 5
    script = "".join(f"{command}\nprintf '\\n%s\\n' '{_MARK}'\n" for command in commands)
    done = _run(["bash", "-euo", "pipefail", "-c", script], {"URL": url, "PATH": "/usr/local/bin:/usr/bin:/bin"})
    printed = [comparable(output) for output in done.stdout.split(f"\n{_MARK}\n")[:-1]]
    for command, should, does in zip(commands, expected, printed, strict=True):
        assert does == should, f"{command}\nprints {does}\ninstead of {should}"


def check_python(page, environ):
    """Check the `python` blocks of the client's page. They form one program.

    In the pages of earlier releases, the first block has a `main`, which the others continue.
    """
    examples = re.findall(r"^```python\n(.*?)^```\n(?:\n```text\n(.*?)^```$)?", page, re.DOTALL | re.MULTILINE)
    assert len(examples) == page.count("```python") > 5
    program, *fragments = (code for code, _ in examples)
    head, end, tail = program.partition("\n\nasyncio.run(main())")
    script = head + textwrap.indent("\n".join(fragments), " " * 8 if end else "") + end + tail
    done = _run([sys.executable, "-X", "dev", "-c", script], environ)
    assert [line for line in done.stderr.splitlines() if not line.startswith("Executing <")] == [], done.stderr
    assert done.stdout == "".join(output for _, output in examples), done.stdout


def check_slkv(page, environ, *, run_plain=None):
    """Check the examples of `slkv` against an empty store with a leader.

    `run_plain` takes the arguments of a command that needs no shell, and returns its output. It spares a process.
    """

    def comparable(output):
        text = re.sub(r"\b[0-9a-f]{16}\b", "LEASE", re.sub(r"Remaining +\d+s", "Remaining", strip_times(output)))
        return re.sub(r"http://\S+( +Serving +\d+) .*", r"\1", re.sub(r"^URL +", "URL ", text))

    examples = list_examples(page, of_plugin=False)
    assert len(examples) > 5
    outputs = []
    for in_shell, commands in itertools.groupby(
        (command for command, _ in examples), lambda command: run_plain is None or not _PLAIN.fullmatch(command)
    ):
        if in_shell:
            outputs += run_in_one_shell(list(commands), environ)
        else:
            outputs += [run_plain(command.split()[1:]) for command in commands]
    for (command, expected), output in zip(examples, outputs, strict=True):
        assert comparable(output) == comparable(expected), f"{command}\nprints {output}\ninstead of {expected}"


def _run(command, environ):
    done = subprocess.run(
        command, env=environ, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=240, check=False
    )
    assert done.returncode == 0, done.stderr
    return done
