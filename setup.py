"""Build configuration: compiles a part of the replica with mypyc if SHAREDLOGKV_COMPILE=1 is in the environment.

    SHAREDLOGKV_COMPILE=1 python setup.py build_ext --build-lib FOLDER

The build needs a C compiler and Python's headers. The same environment must contain setuptools, mypy and the replica's
dependencies in the versions of constraints.txt, because the compiled code depends on their types. `make compiled` and
the Dockerfile provide all this. With pip, use `--no-build-isolation`.

Without the variable, nothing is compiled. Each build of a package also fetches the console's libraries (ADR 54).
pyproject.toml has the rest of the project's configuration.

`COMPILED` lists the modules that run for each request, record or batch (ADR 10). Their code follows these rules:

- It has no coroutine, and no generator that yields while it handles an exception. mypyc 2.4 reads the current exception
  from `sys.exc_info()`, which other tasks change meanwhile. A compiled coroutine could lose a cancellation, or raise a
  handled exception again. So coroutines stay in other modules, and call compiled steps. Tests check this rule.
- Its types are exact. Where Python would continue with a wrong type, compiled code raises a `TypeError`.
- A slice of bytes must not end before its start. Where Python gives no bytes, compiled code raises a `SystemError`.
- A class has only its declared attributes, and `del` works only for those in `__deletable__`. Methods can't be replaced
  from outside, so tests pass their replacements as arguments.
"""

import importlib.util
import os
import shutil
import subprocess
import sys
import sysconfig
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from setuptools import Command, Distribution, Extension, setup
from setuptools.command.build_ext import build_ext

COMPILED = (
    "aio/alarm",
    "aio/clock",
    "aio/completion",
    "aio/deadlines",
    "aio/long_work",
    "aio/same_turn",
    "aio/tls_transport",
    "aio/turns",
    #
    "core/access/authorization",
    "core/changes/deleted_keys",
    "core/changes/deletions",
    "core/changes/event_list",
    "core/changes/feeds",
    "core/changes/freed_room",
    "core/changes/history",
    "core/changes/history_check",
    "core/changes/history_index",
    "core/changes/log_clock",
    "core/changes/range_tree",
    "core/changes/sorted_batch",
    "core/control_records",
    "core/digests",
    "core/health/lag",
    "core/health/memory_budget",
    "core/health/readiness",
    "core/keys",
    "core/leadership/election",
    "core/leadership/election_timer",
    "core/leadership/leader_hints",
    "core/leadership/leader_history",
    "core/leadership/leader_lease",
    "core/lease/checkpoint_epoch",
    "core/lease/lease_records",
    "core/lease/lease_timers",
    "core/lease/leases",
    "core/lost_revisions",
    "core/packed_origins",
    "core/reads/compares",
    "core/reads/completeness",
    "core/reads/ranges",
    "core/reads/readers",
    "core/records",
    "core/repair/digest_check",
    "core/repair/recount",
    "core/revisions",
    "core/snapshot/keys",
    "core/snapshot/leases",
    "core/snapshot/request_ids",
    "core/snapshot/superseded_records",
    "core/storage/blocks",
    "core/storage/bounds",
    "core/storage/bulk_loader",
    "core/storage/entries",
    "core/storage/entry_hash",
    "core/storage/foreign_records",
    "core/storage/garbage",
    "core/storage/key_index",
    "core/storage/own_records",
    "core/storage/sharded_dict",
    "core/storage/sorted_map",
    "core/storage/store",
    "core/storage/user_table",
    "core/tenants/history_starts",
    "core/tenants/quota_users",
    "core/tenants/quotas",
    "core/tenants/rate_limiter",
    "core/tenants/shares",
    "core/times",
    "core/writes/batch_planner",
    "core/writes/branch_planner",
    "core/writes/branch_rules",
    "core/writes/draft",
    "core/writes/idempotency",
    "core/writes/quota_ledger",
    "core/writes/record_writer",
    "core/writes/request_shares",
    "core/writes/restore_planner",
    "core/writes/write_cost",
    "core/writes/write_mode",
    #
    "etcd_api/api",
    "etcd_api/encoding",
    "etcd_api/gateway/call",
    "etcd_api/gateway/http2_stream",
    "etcd_api/gateway/request_buffer",
    "etcd_api/headers",
    "etcd_api/kv",
    "etcd_api/leases",
    "etcd_api/pacing",
    "etcd_api/range_stream",
    "etcd_api/requests",
    "etcd_api/responses",
    "etcd_api/runner",
    "etcd_api/watch",
    "etcd_api/watch_events",
    #
    "grpc_server/call",
    "grpc_server/connection",
    "grpc_server/framing",
    "grpc_server/header_decoder",
    "grpc_server/header_filter",
    "grpc_server/http2",
    "grpc_server/intake",
    "grpc_server/output",
    "grpc_server/stream",
    #
    "http_api/fast_get",
    "http_api/items",
    "http_api/preconditions",
    "http_api/read_pipeline",
    "http_api/reads",
    "http_api/routes",
    "http_api/state_headers",
    "http_api/transactions",
    "http_api/values",
    "http_api/watch",
    "http_api/watch_lines",
    "http_api/writes",
    #
    "http_server/connection",
    "http_server/header_cache",
    "http_server/messages",
    "http_server/output",
    "http_server/parser",
    "http_server/router",
    "http_server/server_state",
    "http_server/urls",
    #
    "log/encrypted/record_cipher",
    "log/kafka/encode",
    "log/kafka/read/decode",
    "log/kafka/read/fetch_size",
    "log/kafka/read/fetch_stall",
    "log/kafka/read/read_outage",
    "log/kafka/read/split",
    #
    "peers/client_connection",
    "peers/forwarded_writes",
    "peers/frames",
    "peers/responses",
    "peers/server_connection",
    #
    "ports/connection",
    "ports/counters",
    "ports/deferred_job",
    "ports/ledger",
    "ports/read_limiter",
    "ports/state",
    "ports/transfers",
    #
    "replication/commit/batch_builder",
    "replication/commit/commit_delay",
    "replication/commit/digest_writer",
    "replication/commit/in_doubt",
    "replication/commit/in_flight",
    "replication/commit/pending_write",
    "replication/commit/upload_rate",
    "replication/commit/write_queue",
    "replication/commit/write_room",
    "replication/follow/held_batches",
    "replication/leadership/write_router",
    "replication/resources/load",
    "replication/state/applied_state",
    "replication/state/history_recorder",
    "replication/state/map_checks",
    "replication/state/map_parts",
    "replication/state/waiters",
    "replication/state/watch_rounds",
    "replication/state/watches",
    #
    "service/branch_reads",
    "service/call",
    "service/clock",
    "service/counters",
    "service/deletions",
    "service/guard",
    "service/pages",
    "service/permissions",
    "service/reads",
    "service/request_ids",
    "service/result_sizes",
    "service/service",
    "service/session",
    "service/state",
    "service/tenants/hidden_past",
    "service/tenants/refusal_brake",
    "service/tenants/shares",
    "service/tenants/write_limiter",
    "service/transaction_rights",
    "service/watch",
    "service/watch_cache",
    "service/writes",
)
"""Modules of `replica/sharedlogkv_replica/` to compile: those that run for each request, record or batch.

Modules that run for each connection or second are not compiled. Nor is any module with a coroutine: a compiled
coroutine reads the exception that it handles from `sys.exc_info()`, which other tasks change while it waits. As a
result, an `await` in a `finally` block lost a cancellation. Modules that define msgspec's structs stay uncompiled, too.
"""

DEPENDENCIES = (
    "aiokafka",
    "confluent_kafka",
    "google.protobuf",
    "hpack",
    "httptools",
    "jwt",
    "msgspec",
    "ngh2",
    "orjson",
    "uvloop",
    "xxhash",
)
"""Packages that must be installed. If mypy does not find one, it treats everything from it as `Any`."""

MYPY_OPTIONS = ("--config-file=", "--ignore-missing-imports")
"""Options that make the result independent of configuration files. `make types` checks the sources by stricter
rules."""

C_OPTIONS = ("-Wno-misleading-indentation", "-fvisibility=hidden")
"""mypyc indents its C deeper and deeper, and gcc would spend minutes on checking this indentation. Hidden functions
call each other directly, without the dynamic linker's table."""


class ParallelBuild(build_ext):
    """Compiles C files on all processors. setuptools alone would compile the files of one extension one by one."""

    def build_extensions(self) -> None:
        """Build all extensions."""
        compile_files = self.compiler.compile
        self.parallel = len(os.sched_getaffinity(0)) if sys.platform == "linux" else os.cpu_count()
        with ThreadPoolExecutor(self.parallel) as pool:

            def compile_in_pool(sources: list[str], **options: object) -> list[str]:
                return list(pool.map(lambda source: compile_files([source], **options)[0], sources))

            self.compiler.compile = compile_in_pool
            super().build_extensions()


class Project(Distribution):
    """Adapts the commands. The table `cmdclass` in pyproject.toml would replace an argument of this name."""

    def run_command(self, command: str) -> None:
        """Fetch the console's libraries before the files of a package are collected. A store also runs without them."""
        if command in ("build_py", "sdist") and not self.have_run.get(command):
            subprocess.run([sys.executable, "replica/console_libraries/fetch.py"], check=False)
        super().run_command(command)

    def get_command_class(self, command: str) -> type[Command]:
        """Return the class of a command."""
        return ParallelBuild if command == "build_ext" else super().get_command_class(command)


def extensions() -> list[Extension]:
    """Return the extension modules to build; none if SHAREDLOGKV_COMPILE is not set. mypyc writes C files to `build/`.

    Raises:
        SystemExit: a requirement of the compilation is missing.
    """
    if os.environ.get("SHAREDLOGKV_COMPILE", "0") in ("", "0"):
        return []
    compiler = (os.environ.get("CC") or sysconfig.get_config_var("CC") or "cc").split()[0]
    if shutil.which(compiler) is None:
        sys.exit(f"SHAREDLOGKV_COMPILE: there is no C compiler {compiler}; Debian's packages are gcc and libc6-dev")
    header = Path(sysconfig.get_path("include"), "Python.h")
    if not header.exists():
        sys.exit(f"SHAREDLOGKV_COMPILE: there is no {header}; Debian's package is libpython3-dev")
    try:
        from mypyc.build import mypycify  # noqa: PLC0415 # needed only to compile
    except ImportError as error:
        sys.exit(f"SHAREDLOGKV_COMPILE: {error}; install the mypy of constraints.txt, and build without isolation")
    missing = [name for name in DEPENDENCIES if importlib.util.find_spec(name) is None]
    if missing:
        sys.exit(f"SHAREDLOGKV_COMPILE: {', '.join(missing)} must be installed as well, as in constraints.txt")
    os.environ["MYPYPATH"] = f"client{os.pathsep}server-common"  # for the types of the shared modules
    sources = [f"replica/sharedlogkv_replica/{module}.py" for module in COMPILED]
    # The generated code mostly calls Python's C API, so higher levels of optimization only take longer to compile.
    modules = mypycify(
        [*MYPY_OPTIONS, *sources], opt_level="1", debug_level="0", multi_file=True, group_name="sharedlogkv_replica"
    )
    for module in modules:
        module.extra_compile_args = [*module.extra_compile_args, *C_OPTIONS]
    return modules


setup(ext_modules=extensions(), distclass=Project)
