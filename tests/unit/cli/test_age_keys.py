"""The keys of encrypted backups, as people save and mistake them."""

import sys

import pytest

from sharedlogkv.cli.backup.age_keys import NO_KEYS, derive_recipient, generate_identity, read_age_keys
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.options.age import AgeArguments

PRIVATE, OTHER = generate_identity(), generate_identity()
PUBLIC = derive_recipient(PRIVATE)
KEY_FILE = f"# created: 2027-01-01T00:00:00Z\n# public key: {PUBLIC}\n{PRIVATE}\n"
OTHER_KINDS = {
    "post-quantum": f"# public key: age1pq1{'q' * 1900}\nAGE-SECRET-KEY-PQ-1{'Q' * 52}AE0WQE\n",
    "plugin": f"#    Recipient: age1yubikey1{'q' * 58}\nAGE-PLUGIN-YUBIKEY-1{'Q' * 30}\n",
    "ssh": "-----BEGIN OPENSSH PRIVATE KEY-----\nb3BlbnNzaC1rZXkt\ndjEAAAAA==\n-----END OPENSSH PRIVATE KEY-----\n",
    "public ssh": "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5 ann@example\n",
}
MISTAKES = {
    **{kind: ("identity_files", text.encode(), "has no X25519 key") for kind, text in OTHER_KINDS.items()},
    "cut identity after ssh": ("identity_files", (OTHER_KINDS["ssh"] + KEY_FILE[:-2]).encode(), "line 7 of"),
    "post-quantum recipient": ("recipients_files", f"{PUBLIC}\nage1pq1qqqq".encode(), "another kind"),
    "private key as recipient": ("recipients", PRIVATE, "has a private key"),
    "unset variable": ("recipients", "", "has no public key"),
    "cut recipient": ("recipients", PUBLIC[:-1], "no valid public key"),
    "path as recipient": ("recipients", "key.pub", "use --recipients-file"),
    "ssh recipient": ("recipients", "ssh-ed25519 AAAA", "another kind"),
    "identity file as recipients": ("recipients_files", KEY_FILE.encode(), "age-keygen -y"),
    "only comments": ("recipients_files", b"# nobody\n", "has no public key"),
    "one bad line": ("recipients_files", f"{PUBLIC}\n{PUBLIC}q\n".encode(), "line 2 of"),
    "key as path": ("identity_files", PRIVATE, "the name of a file"),
    "missing": ("identity_files", "missing.txt", "can't be read"),
    "public key as identity": ("identity_files", PUBLIC.encode(), "has no private key"),
    "cut identity": ("identity_files", KEY_FILE[:-2].encode(), "line 3 of"),
    "empty": ("identity_files", b"", "is empty"),
    "passphrase": ("identity_files", b"age-encryption.org/v1\n-> scrypt \xff", "age --decrypt"),
    "both from standard input": ("identity_files", "-", "can't have both"),
}


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("form", ["{}", "# Jörg\r\n\r\n  {} \r\n\r\n", '# a\r"{}", # b\r', "Public key: {public}\n{}"])
def test_key_files_may_be_saved_by_any_editor(tmp_path, encoding, form):
    for name, key in ("public", PUBLIC), ("private", PRIVATE):
        (tmp_path / name).write_bytes(form.format(key, public=PUBLIC).encode(encoding))
    keys = read_age_keys(AgeArguments(recipients_files=[f"{tmp_path}/public"], identity_files=[f"{tmp_path}/private"]))
    assert (keys.recipients, keys.identities) == ((PUBLIC,), (PRIVATE,))
    assert PRIVATE not in repr(keys)


@pytest.mark.parametrize("mistake", MISTAKES)
def test_a_mistake_is_explained_without_quoting_a_private_key(tmp_path, mistake):
    option, given, expected = MISTAKES[mistake]
    if isinstance(given, bytes):
        (tmp_path / "file").write_bytes(given)
        given = str(tmp_path / "file")
    with pytest.raises(CommandFailed, match=expected) as raised:
        read_age_keys(AgeArguments(**{option: [given]}), location="-")
    assert raised.value.status is ExitStatus.USAGE
    assert PRIVATE[20:40] not in str(raised.value)


@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
@pytest.mark.parametrize("other", OTHER_KINDS.values(), ids=OTHER_KINDS)
def test_identities_of_other_kinds_are_skipped(tmp_path, other, line_end):
    (tmp_path / "keys").write_text(f"{other}{KEY_FILE}{other}{OTHER}\n{other}", newline=line_end)
    (tmp_path / "other").write_text(other, newline=line_end)
    for path in tmp_path / "keys", tmp_path:
        assert read_age_keys(AgeArguments(identity_files=[str(path)])).identities == (PRIVATE, OTHER)
    files = [str(tmp_path / "other"), str(tmp_path / "keys")]
    assert read_age_keys(AgeArguments(identity_files=files)).identities == (PRIVATE, OTHER)


def test_a_mounted_secret_gives_the_private_keys_of_all_entries(tmp_path):
    arguments = AgeArguments(identity_files=[str(tmp_path)])
    (tmp_path / "..data").mkdir()
    with pytest.raises(CommandFailed, match="has no private key"):
        read_age_keys(arguments)
    for name, text in {"key.txt": KEY_FILE, "older": OTHER, "public": PUBLIC, "AWS_ACCESS_KEY_ID": "id"}.items():
        (tmp_path / "..data" / name).write_text(text)
        (tmp_path / name).symlink_to(f"..data/{name}")
    assert read_age_keys(arguments).identities == (PRIVATE, OTHER)


def test_only_keys_need_the_library(monkeypatch):
    monkeypatch.setitem(sys.modules, "pyrage", None)
    assert read_age_keys(AgeArguments(recipients=None)) == NO_KEYS
    with pytest.raises(CommandFailed, match="pip install pyrage"):
        read_age_keys(AgeArguments(recipients=[PUBLIC]))
