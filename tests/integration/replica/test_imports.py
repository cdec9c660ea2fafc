"""A replica's start waits only for the libraries that it needs."""

import subprocess
import sys

PROGRAM = """
import importlib, sys
from sharedlogkv_replica.program import App, list_late_modules, parse_config

def show():
    names = "aiokafka cryptography google.protobuf hpack jwt ngh2 prometheus_client wsproto".split()
    print(*[name for name in names if name in sys.modules])

for options in (["--log=memory:"], ["--log=kafka://127.0.0.1:1/topic", "--write-mode=Leader", "--etcd-port=0"]):
    config = parse_config(options, {})
    App(config)
    show()
for name in list_late_modules(config):
    importlib.import_module(name)
show()
"""


def test_a_replica_loads_only_the_libraries_of_its_settings_and_some_of_them_after_its_start():
    output = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, check=True, text=True).stdout
    assert output.splitlines() == [
        "",
        "aiokafka google.protobuf hpack ngh2",
        "aiokafka google.protobuf hpack ngh2 prometheus_client wsproto",
    ]
