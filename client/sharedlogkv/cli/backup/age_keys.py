"""The keys of encrypted backups. In age, a *recipient* is a public key, and an *identity* is a private key.

No message quotes a text that was given as a key, because it may be a private one.
"""

import os
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from sharedlogkv.cli.backup.storage import STANDARD_STREAM, LocalStorage
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.options.age import AgeArguments
from sharedlogkv.inputs.files import UnusableFile, read_file
from sharedlogkv.inputs.saved import parse_text, to_utf8
from sharedlogkv.inputs.typed import parse_path

AGE_FILE_START: Final = re.compile(rb"\s*(age-encryption\.org/|-----BEGIN AGE)")
"""The start of a file that the program `age` has written."""

_SECRET_LIMIT_BYTES: Final = 1 << 20
_PRIVATE_KEY: Final = re.compile("AGE-SECRET-KEY-(PQ-)?1[0-9A-Z]{20}|PRIVATE KEY-----", re.IGNORECASE)
_OTHER_KIND: Final = re.compile(r"ssh-|-----BEGIN|age1[a-z]{2,12}1|AGE-PLUGIN-|AGE-SECRET-KEY-PQ-")
_OTHER_IDENTITY: Final = re.compile(
    r"(?:AGE-PLUGIN-|AGE-SECRET-KEY-PQ-)[^\s,]*|\b(?:ssh|ecdsa)-\S+ AAAA[^\r\n]*|-----BEGIN (?s:.*?)-----END [^-]*-----"
)
_REMARK: Final = re.compile("#.*|public key:", re.IGNORECASE)  # `age-keygen` prints the latter
_WORD: Final = re.compile(r"""[^\s,"'\ufeff]+""")
_BECH32_DIGITS: Final = str.maketrans("qpzry9x8gf2tvdw0s3jn54khce6mua7l", "0123456789abcdefghijklmnopqrstuv")
_PRIME: Final = 2**255 - 19
_ORDER_8_POINT: Final = 0xB8495F16056286FDB1329CEB8D09DA6AC49FF1FAE35616AEB8413B7C7AEBE0


class NoIdentity(CommandFailed):
    """A backup is encrypted, and the command has no private key that opens it."""


@dataclass(frozen=True, slots=True)
class AgeKeys:
    """The valid keys of a command.

    Attributes:
        recipients: a new backup is encrypted to these. Without any, it is plain.
        identities: each of these is tried on an encrypted backup.
        allows_plain: True if an encrypted store may get a plain backup.
    """

    recipients: tuple[str, ...] = ()
    identities: tuple[str, ...] = field(default=(), repr=False)
    allows_plain: bool = False


NO_KEYS: Final = AgeKeys()


def import_pyrage() -> Any:
    """Return the library. Raises `CommandFailed` if it is missing."""
    try:
        import pyrage  # noqa: PLC0415 -- the client alone does not install it
    except ModuleNotFoundError as error:
        raise CommandFailed("encrypted backups need pyrage; install it with `pip install pyrage`") from error
    return pyrage


def read_age_keys(arguments: AgeArguments, *, location: str = "") -> AgeKeys:
    """Return the keys that the options name for a backup at `location`. Call it once: a file may be a pipe."""
    recipients = parse_recipients(arguments.recipients or (), source="--recipient")
    for path in arguments.recipients_files or ():
        recipients += parse_recipients([_decode(_read_key_file(path, "--recipients-file"), path)], source=path)
    if arguments.clone_key:
        recipients += tuple(map(derive_recipient, _provide_identities(str(parse_path(arguments.clone_key).absolute()))))
    if recipients and arguments.plaintext:
        raise _refuse("--plaintext asks for a plain backup, and a recipient for an encrypted one; leave out one")
    identities: tuple[str, ...] = ()
    for path in arguments.identity_files or ():
        if path == STANDARD_STREAM == location:
            raise _refuse("standard input can't have both the backup and --identity; name a file for one")
        identities += _read_identities(path)
    if arguments.identity_files and not identities:
        files = ", ".join(arguments.identity_files)
        raise _refuse(f"{files} has no X25519 key of `age-keygen`; keys of SSH, of plugins and of -pq do not work")
    return AgeKeys(tuple(dict.fromkeys(recipients)), identities, allows_plain=arguments.plaintext)


def parse_recipients(texts: Iterable[str], *, source: str) -> tuple[str, ...]:
    """Return the public keys in `texts`. Raises `CommandFailed` if a text has none, or has anything else."""
    recipients = []
    for text in texts:
        if _PRIVATE_KEY.search(text):
            raise _refuse(f"{source} has a private key; give the public key, which `age-keygen -y FILE` prints")
        if not (words := list(_split_keys(text, source))):
            raise _refuse(f"{source} has no public key; `age-keygen` creates one")
        pyrage = import_pyrage()
        for place, word in words:
            if _OTHER_KIND.match(word):
                raise _refuse(f"{place} has another kind of key than X25519; create one with `age-keygen`")
            try:
                recipients.append(str(pyrage.x25519.Recipient.from_str(word)))
            except pyrage.RecipientError:
                advice = "for a file, use --recipients-file" if re.search("[./]", word) else "copy it again"
                raise _refuse(f"{place} is no valid public key (age1 and 58 characters); {advice}") from None
            if _has_small_order(recipients[-1]):
                raise _refuse(f"{place} is a placeholder that has no private key; `age-keygen` creates a real one")
    return tuple(recipients)


def _has_small_order(recipient: str) -> bool:
    """Return whether a key gives an all-zero secret (RFC 7748, section 6.1). pyrage panics then."""
    key = (int(recipient[4:56].translate(_BECH32_DIGITS), 32) >> 4).to_bytes(32)
    point = int.from_bytes(key, "little") % 2**255 % _PRIME
    return point in (0, 1, _PRIME - 1, _ORDER_8_POINT, pow(_ORDER_8_POINT, -1, _PRIME))


def parse_identities(content: bytes, *, source: str) -> tuple[str, ...]:
    """Return the X25519 keys in a file of identities. Post-quantum, plugin and SSH keys are skipped.

    Raises:
        CommandFailed: the file has no private key of any kind, or a damaged one.
    """
    if AGE_FILE_START.match(content):
        raise _refuse(f"{source} is itself encrypted; give it as --identity <(age --decrypt FILE)")
    pyrage, identities = import_pyrage(), []
    # The line breaks stay, so that a message names the right line.
    text, skipped = _OTHER_IDENTITY.subn(lambda key: re.sub(r"[^\r\n]", "", key[0]), _decode(content, source))
    for place, word in _split_keys(text, source):
        if word.lower().startswith("age1"):
            continue
        try:
            identities.append(str(pyrage.x25519.Identity.from_str(word)))
        except pyrage.IdentityError:
            problem = f"{place} is no valid private key (AGE-SECRET-KEY-1 and 58 characters)"
            raise _refuse(f"{problem}; use the file that `age-keygen` wrote") from None
    if not identities and not skipped:
        raise _refuse(f"{source} has no private key; use the file that `age-keygen` wrote, not the public key")
    return tuple(identities)


def generate_identity() -> str:
    """Return a new private key."""
    return str(import_pyrage().x25519.Identity.generate())


def derive_recipient(identity: str) -> str:
    """Return the public key of a valid private key."""
    return str(import_pyrage().x25519.Identity.from_str(identity).to_public())


def _read_identities(path: str) -> tuple[str, ...]:
    """Return the private keys in a file, or in a folder such as a mounted Secret. A folder may have other files too."""
    if path == STANDARD_STREAM or not os.path.isdir(parse_path(path)):  # noqa: PTH112 -- `Path` can raise
        return parse_identities(_read_key_file(path, "--identity"), source=path)
    files = [file for file in LocalStorage().list_files(path) if file.size_bytes <= _SECRET_LIMIT_BYTES]
    paths = sorted(str(parse_path(path).absolute() / file.name) for file in files)
    key_files = [each for each in paths if b"AGE-SECRET-KEY-1" in to_utf8(_read_key_file(each, "--identity")).upper()]
    if not key_files:
        raise _refuse(f"the folder {path} of --identity has no private key of X25519; add a file from `age-keygen`")
    return tuple(identity for each in key_files for identity in _read_identities(each))


def _provide_identities(path: str) -> tuple[str, ...]:
    """Return the private keys in a file. A missing file is created."""
    if not LocalStorage().has_file(path):
        with LocalStorage().create(path) as write:
            write(f"{generate_identity()}\n".encode())
    return _read_identities(path)


def _split_keys(text: str, source: str) -> Iterator[tuple[str, str]]:
    """Yield each word outside the comments, after its place for a message."""
    lines = text.splitlines()
    for number, line in enumerate(lines, start=1):
        place = f"line {number} of {source}" if len(lines) > 1 else source
        for word in _WORD.findall(_REMARK.sub("", line)):
            yield place, word


def _read_key_file(path: str, option: str) -> bytes:
    if _PRIVATE_KEY.search(path):
        raise _refuse(f"{option} takes the name of a file, and has got a private key")
    try:
        return read_file(Path("/dev/stdin") if path == STANDARD_STREAM else parse_path(path)).data
    except UnusableFile as error:
        raise _refuse(f"the file of {option}: {error}") from error


def _decode(content: bytes, source: str) -> str:
    try:
        return parse_text(content)
    except ValueError as error:
        # The error advises to save the file as UTF-8. That would destroy a backup that was named by mistake.
        problem = str(error).partition(";")[0]
        raise _refuse(f"{source} {problem}, so it is no key file; name a file from `age-keygen`") from error


def _refuse(problem: str) -> CommandFailed:
    return CommandFailed(problem, ExitStatus.USAGE)
