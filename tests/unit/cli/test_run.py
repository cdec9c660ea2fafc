"""The parts of `slkv run` that need no store: its options, the variables, and the pause for bursts."""

import asyncio
import os
import shlex
import signal
import subprocess

import pytest

from sharedlogkv.cli.arguments import parse_arguments
from sharedlogkv.cli.errors import CommandFailed
from sharedlogkv.cli.run.bursts import Bursts
from sharedlogkv.cli.run.variables import Variables
from tests.support import virtual_time


def build_environ(values, inherited=None, **settings):
    variables = Variables(inherited or {}, ["true"], **settings)
    variables.apply({b"app/": values})
    return variables.environ


@pytest.mark.parametrize("key", [b"db/host", b"db-host", b"db.host", b"DB_HOST", b"db host", b"db=host"])
def test_each_spelling_of_a_key_sets_the_same_variable(key):
    assert build_environ({key: b"a=\n\xff"}) == {"DB_HOST": os.fsdecode(b"a=\n\xff")}


def test_only_a_value_of_one_line_loses_its_line_break():
    values = {b"unix": b"db1\n", b"windows": b"db1 \r\n", b"pem": b"a\nb\n"}
    assert build_environ(values) == {"UNIX": "db1", "WINDOWS": "db1 ", "PEM": "a\nb\n"}


def test_the_case_can_be_kept():
    assert build_environ({b"db/Host": b"", b"DB_HOST": b"2"}, keeps_case=True) == {"db_Host": "", "DB_HOST": "2"}


def test_two_keys_may_share_a_variable_only_with_one_value():
    assert build_environ({b"db/host": b"1", b"DB_HOST": b"1"}) == {"DB_HOST": "1"}
    with pytest.raises(CommandFailed, match="'app/DB_HOST' and 'app/db/host' both set DB_HOST"):
        build_environ({b"db/host": b"1", b"DB_HOST": b"2"})


DANGEROUS = b"""PATH path ld/preload ld.audit LD-LIBRARY-PATH DYLD_INSERT_LIBRARIES GCONV_PATH GLIBC_TUNABLES LOCPATH
    PYTHONPATH PYTHONWARNINGS PERL5OPT RUBYOPT node/options JAVA_TOOL_OPTIONS _JAVA_OPTIONS JDK_JAVA_OPTIONS JAVA_OPTS
    CLASSPATH DOTNET_STARTUP_HOOKS PHPRC LUA_INIT BASH_ENV BASH_FUNC_ls%% ENV IFS PS4 SHELLOPTS CDPATH HOME TMPDIR
    XDG_CONFIG_HOME GIT_SSH_COMMAND PAGER http_proxy https/proxy NO_PROXY HOSTALIASES SSL_CERT_FILE REQUESTS_CA_BUNDLE
    NODE_EXTRA_CA_CERTS SSLKEYLOGFILE OPENSSL_CONF npm_config_script_shell slkv/url SLKV_TOKEN""".split()


@pytest.mark.parametrize("keeps_case", [False, True])
def test_no_key_steers_a_loader_an_interpreter_a_shell_a_proxy_or_tls(keeps_case, capsys):
    assert build_environ(dict.fromkeys(DANGEROUS, b"/secret"), keeps_case=keeps_case) == {}
    notes = capsys.readouterr().err
    assert (notes.count("pass --allow"), "secret" in notes) == (len(DANGEROUS), False)


def test_common_settings_are_not_protected():
    names = b"PORT HOST DB_PATH DB_USER NODE_ENV APP_ENV LDAP_URL LOG_LEVEL TZ LANG DB_OPTIONS GIT_SHA AWS_REGION"
    names += b" ENV BASEPATH XPATH TRUST_PROXY DB_OPTS HSTS_PRELOAD MEDIA_LIBRARY_PATH LD_SDK_KEY BUNDLE_ID TENANT_OPTS"
    names += b" ONCALL_PAGER PERLIN_SEED PYTHONUNBUFFERED RUBY_VERSION DOTNET_ENVIRONMENT DB_CA_BUNDLE GIT_REPO_DIR"
    assert set(build_environ(dict.fromkeys(names.split(), b"1"))) == set(names.decode().split())


@pytest.mark.parametrize("value", [b"$(id)", b"`id`", b"~/script", b"a/b", b".profile"])
def test_env_is_protected_if_a_shell_could_run_it(value):
    assert build_environ({b"env": value}) == {}


def test_a_later_prefix_wins_in_any_spelling():
    variables = Variables({}, [])
    variables.apply({b"z/": {b"db/host": b"\0", b"db-host": b"2", b"port": b"1"}, b"a/": {b"DB_HOST": b""}})
    assert variables.environ == {"DB_HOST": "", "PORT": "1"}


def test_a_prefix_counts_where_it_is_named_last(capsys):
    words = [r"run", r"--escaped", r"--prefix", r"a", r"--prefix=\x00", r"--prefix", r"a/", r"--", r"true"]
    assert (parse_arguments(words, {}, is_plugin=False).prefixes, capsys.readouterr().err) == ([b"\0/", b"a/"], "")


@pytest.mark.parametrize(
    ("words", "option"),
    [
        ("run --prefix a --on-change none", "--pause 1"),
        ("run --prefix a --on-change none", "--max-pause 1"),
        ("run --prefix a --on-change none", "--splay 1"),
        ("run --prefix a --token-file t", "--pass-credentials"),
        ("run --prefix a", "--output json"),
        ("lock a", "--output json"),
    ],
)
def test_an_option_without_effect_gets_a_warning(words, option, capsys):
    for line in (words, f"{words} {option}"):
        parse_arguments([*line.split(), "--", "true"], {}, is_plugin=False)
    assert capsys.readouterr().err.count(f"warning: {option.split()[0]}") == 1


def test_a_variable_that_is_already_set_or_protected_needs_to_be_allowed(capsys):
    values, inherited = {b"port": b"2", b"mode": b"2", b"java/opts": b"2", b"path": b"2"}, {"PORT": "1", "MODE": "1"}
    environ = build_environ(values, inherited, allowed=["port", "JAVA_*"])
    assert environ == {"PORT": "2", "MODE": "1", "JAVA_OPTS": "2"}
    assert "'app/mode' is left out: MODE is already set; to set it, pass --allow MODE" in capsys.readouterr().err


def build_links(service, host, *ports):
    """Return the variables of kubelet's `envvars.FromServices`. A port has a name, a protocol and a number."""
    links = {f"{service}_SERVICE_HOST": host}
    for name, protocol, number in reversed(ports):
        url = f"{protocol}://{f'[{host}]' if ':' in host else host}:{number}"
        stem = f"{service}_PORT_{number}_{protocol.upper()}"
        links |= {f"{service}_SERVICE_PORT": number, f"{service}_SERVICE_PORT_{name}": number, f"{service}_PORT": url}
        links |= {stem: url, f"{stem}_PROTO": protocol, f"{stem}_PORT": number, f"{stem}_ADDR": host}
    return links


def list_left_out(inherited):
    environ = build_environ({name.encode(): b"key" for name in inherited}, inherited)
    return {name: value for name, value in environ.items() if value != "key"}


@pytest.mark.parametrize("host", ["10.96.0.7", "fd00:10:96::a7"])
@pytest.mark.parametrize("service", ["DB", "SHOP_DB_2", "DB_PORT", "KUBERNETES_DASHBOARD"])
def test_a_key_beats_each_variable_of_a_service(service, host, capsys):
    links = build_links(service, host, ("SQL", "tcp", "5432"), ("DNS_UDP", "udp", "53"), ("SIG", "sctp", "9"))
    assert (list_left_out(links), capsys.readouterr().err) == ({}, "")
    assert build_environ({b"a": b"1"}, links) == links | {"A": "1"}


@pytest.mark.parametrize(
    "own",
    [
        {"DB_PORT": "5432"},
        {"DB_PORT": "tcp://10.0.0.1:5432"},
        {"DB_SERVICE_HOST": "10.0.0.1", "DB_SERVICE_PORT": "6432"},
        {"DB_SERVICE_PORT_ADMIN": "81", "DB_SERVICE_PORTAL": "5432", "DB_HOST": "10.96.0.7"},
        {"CACHE_PORT": "tcp://10.0.0.1:6379"},
        {"CACHE_SERVICE_HOST": "10.0.0.1", "CACHE_SERVICE_PORT": "6379"},
    ],
)
def test_a_variable_of_the_user_beats_a_key_also_beside_a_service(own):
    assert list_left_out(build_links("DB", "10.96.0.7", ("SQL", "tcp", "5432")) | own) == own


@pytest.mark.parametrize("service", ["KUBERNETES", "SLKV"])
def test_a_service_lifts_no_protection(service):
    links = build_links(service, "10.96.0.1", ("HTTPS", "tcp", "443"))
    assert list_left_out(links) == links


@pytest.mark.parametrize("key", [b"", "pa\N{LATIN SMALL LETTER LONG S}s".encode(), b"a\0b", b"\xff", b"a\n"])
def test_a_key_without_a_usable_name_is_left_out_and_told_once(key, capsys):
    variables = Variables({}, [])
    assert [variables.apply({b"app/": {key: b"1", b"a": value}}) for value in (b"1", b"1", b"2")] == [["A"], [], ["A"]]
    assert (variables.environ, capsys.readouterr().err.count("is left out")) == ({"A": "2"}, 1)


@pytest.mark.parametrize(
    ("values", "problem"),
    [
        ({b"a": b"x\0"}, "'app/a' has a zero byte"),
        ({b"a": b"x" * ((128 << 10) - 2)}, "'app/a' has 131,070 bytes"),
        ({b"%d" % number: b"x" * 100_000 for number in range(70)}, "the system allows"),
    ],
)
def test_values_that_no_process_can_get_leave_the_variables_as_they_were(values, problem):
    variables = Variables({}, [])
    variables.apply({b"app/": {b"a": b"1"}})
    with pytest.raises(CommandFailed, match=problem):
        variables.apply({b"app/": values})
    assert variables.environ == {"A": "1"}


def test_the_largest_variables_that_are_accepted_can_start_a_process():
    variables, values = Variables({}, ["/bin/true"]), {}
    for size_bytes in ((128 << 10) - 6, 16384, 2048, 256):
        with pytest.raises(CommandFailed, match="the system allows"):  # noqa: PT012 -- fills the variables
            while True:
                name = b"%04d" % len(values)
                variables.apply({b"app/": values | {name: b"x" * size_bytes}})
                values[name] = b"x" * size_bytes
    subprocess.run(["/bin/true"], env=variables.environ, check=True)


@pytest.mark.parametrize(
    ("changes", "ends"), [([5], [7]), ([5, 6, 7.5, 20], [9.5, 22]), ([1 + 1.5 * n for n in range(12)], [11, 19.5])]
)
def test_a_burst_ends_after_a_pause_or_at_its_limit(changes, ends):
    async def list_ends():
        loop, bursts, seen = asyncio.get_running_loop(), Bursts(2, 10), []
        for moment in changes:
            loop.call_at(moment, bursts.add)
        for _ in ends:
            await bursts.wait()
            seen.append(loop.time())
        await bursts.wait(timeout_seconds=100)
        return [*seen, loop.time()]

    assert virtual_time.run(list_ends()) == [*ends, ends[-1] + 100]


@pytest.mark.parametrize(("changes", "earliest"), [([5], 7), ([5, 6, 7], 9), (range(1, 100), 11)])
def test_the_splay_spreads_the_copies_also_while_changes_go_on(changes, earliest):
    async def find_end():
        loop, bursts = asyncio.get_running_loop(), Bursts(2, 10, 30)
        for moment in changes:
            loop.call_at(moment, bursts.add)
        await bursts.wait()
        return loop.time()

    ends = [virtual_time.run(find_end()) for _ in range(100)]
    assert earliest <= min(ends) < earliest + 10 < earliest + 20 < max(ends) <= earliest + 30.01


@pytest.mark.parametrize(
    ("words", "advice"),
    [
        ("--prefix a ls -l", "after `--`: run --prefix PREFIX -- COMMAND"),
        ("--prefix a", "after `--`"),
        ("--prefix a --on-change HUP -- true", "a signal needs --dir"),
        ("--prefix a --dir d --on-change KILL -- true", "a signal to handle"),
        ("--prefix a --dir d --allow PATH -- true", "are for variables"),
        ("--prefix a --allow db/host -- true", "not of keys"),
    ],
)
def test_wrong_options_get_advice(words, advice, capsys):
    with pytest.raises(SystemExit, match="2"):
        parse_arguments(["run", *words.split()], {}, is_plugin=False)
    assert advice in capsys.readouterr().err


def test_the_plugin_takes_the_same_options_and_the_command_keeps_its_words():
    words = shlex.split("run shop --prefix app --dir d --on-change sigusr1 --pause 2 -- a --prefix -- b")
    arguments = parse_arguments(words, {}, is_plugin=True)
    assert (arguments.store, arguments.prefixes, arguments.program) == ("shop", [b"app/"], words[-4:])
    assert (arguments.on_change, arguments.max_pause_seconds) == (signal.SIGUSR1, 20)
