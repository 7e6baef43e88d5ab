"""Keys, signed notes, checkpoints and policies (docs/reference/spec.md, section 6)."""

from __future__ import annotations

import re
from base64 import b64decode, b64encode
from collections.abc import Sequence
from dataclasses import dataclass

from .ed25519 import is_public_key, is_signed
from .errors import QedError, VerificationError, require
from .trees import digest_of

LOG_KEY = 1
COSIGNER_KEY = 4
NUMBER_LIMIT = 2**53
NOTE_BYTES_MAX = 2**20
NOTE_LINES_MAX = 100

_SPACE = "\t-\r \x85\xa0\u1680\u2000-\u200a\u2028\u2029\u202f\u205f\u3000"
_NAME = re.compile(f"[^+{_SPACE}\ud800-\udfff]+")
_CONTROL = re.compile("[\0-\x1f\x7f-\x9f]")
_DECIMAL = re.compile("0|[1-9][0-9]{0,15}")


@dataclass(frozen=True, slots=True)
class Key:
    name: str
    id: bytes
    kind: int
    public_key: bytes

    @property
    def vkey(self) -> str:
        data = bytes([self.kind]) + self.public_key
        return f"{self.name}+{self.id.hex()}+{b64encode(data).decode()}"

    def check(self, text: str, signature: bytes) -> int:
        """Returns the time of a cosignature in seconds, and 0 for a signature of a log."""
        time = 0
        if self.kind == COSIGNER_KEY:
            time, signature = int.from_bytes(signature[:8], "big"), signature[8:]
            text = f"cosignature/v1\ntime {time}\n{text}"
        valid = time < NUMBER_LIMIT and is_signed(self.public_key, text.encode(), signature)
        require(valid, "signature-invalid", f"the signature of {self.name} does not verify")
        return time


def parse_vkey(text: str) -> Key:
    name, key_id, encoded = (text.split("+", 2) + ["", ""])[:3]
    data = decode_base64(encoded) or b""
    is_key = len(data) == 33 and data[0] in (LOG_KEY, COSIGNER_KEY)
    if not is_key or not _NAME.fullmatch(name) or _CONTROL.search(name) or len(name.encode()) > 255:
        raise QedError("key-malformed", f"{text[:80]!r} is not a valid vkey")
    found = digest_of(name.encode(), b"\n", data)[:4]
    if found.hex() != key_id:
        raise QedError("key-malformed", f"the id in {text[:80]!r} does not match its name and key")
    if not is_public_key(data[1:]):
        raise QedError("key-weak", f"an attacker could sign for the key in {text[:80]!r}")
    return Key(name, found, data[0], data[1:])


def parse_log_key(text: str) -> Key:
    key = parse_vkey(text)
    if key.kind != LOG_KEY:
        raise QedError("key-malformed", f"{key.name} is a cosigner, not a log")
    return key


def decode_base64(text: str) -> bytes | None:
    """Accepts only the canonical encoding of the bytes."""
    try:
        data = b64decode(text, validate=True)
    except ValueError:
        return None
    return data if b64encode(data).decode() == text else None


def decode_decimal(text: str) -> int | None:
    """Accepts only the canonical encoding of a number below 2^53."""
    number = int(text) if _DECIMAL.fullmatch(text) else NUMBER_LIMIT
    return number if number < NUMBER_LIMIT else None


def open_note(note: str, keys: Sequence[Key]) -> tuple[str, dict[Key, int]]:
    """The text, and the latest time of each key that signed. Each of their lines must verify."""
    text, lines = parse_note(note)
    signers: dict[Key, int] = {}
    for name, key_id, signature in lines:
        for key in keys:
            if (key.name, key.id) == (name, key_id):
                signers[key] = max(key.check(text, signature), signers.get(key, 0))
    return text, signers


def parse_note(note: str) -> tuple[str, list[tuple[str, bytes, bytes]]]:
    """The text, and its lines: name, id and signature. Verifies nothing."""
    try:
        length = len(note.encode())
    except UnicodeEncodeError:
        raise VerificationError("note-malformed", "the signed note is not valid text") from None
    text, gap, rest = note.rpartition("\n\n")
    lines = rest.split("\n")
    is_note = gap != "" and lines.pop() == "" and 1 <= len(lines) <= NOTE_LINES_MAX
    is_plain = length <= NOTE_BYTES_MAX and not re.search("[\0-\x09\x0b-\x1f]", note)
    require(is_note and is_plain, "note-malformed", "the signed note is malformed")
    signatures = []
    for line in lines:
        words = line.split(" ")
        data = decode_base64(words[2]) if len(words) == 3 else None
        is_line = data is not None and len(data) >= 5 and words[0] == "\u2014"
        if data is None or not is_line or not _NAME.fullmatch(words[1]):
            raise VerificationError(
                "note-malformed", "a line of the signed note is not a signature"
            )
        signatures.append((words[1], data[:4], data[4:]))
    return text + "\n", signatures


def open_checkpoint(note: str, log: Key) -> tuple[int, bytes]:
    """The size and the root that the log has signed."""
    text, signers = open_note(note, [log])
    require(log in signers, "note-unsigned", f"the checkpoint is not signed by {log.name}")
    lines = text.split("\n")
    size = decode_decimal(lines[1]) if len(lines) == 4 else None
    root = decode_base64(lines[2]) if len(lines) == 4 else None
    if size is None or root is None or len(root) != 32 or not _NAME.fullmatch(lines[0]):
        raise VerificationError(
            "note-malformed", "the checkpoint must consist of origin, size and root"
        )
    require(lines[0] == log.name, "origin-mismatch", f"the checkpoint is not of {log.name}")
    return size, root


# --- policies: whose cosignatures a checkpoint must carry


@dataclass(frozen=True, slots=True)
class Group:
    threshold: int
    members: tuple[Key | Group, ...]


@dataclass(frozen=True, slots=True)
class Policy:
    witnesses: tuple[Key, ...]
    quorum: Key | Group | None
    """None if no cosignature is required."""
    logs: tuple[Key, ...] = ()

    def quorum_time(self, checkpoint: str, default: int) -> int | None:
        """In milliseconds. None without a quorum, and `default` if none is required."""
        _, signers = open_note(checkpoint, self.witnesses)
        if self.quorum is None:
            return default
        seconds = _quorum_time(self.quorum, signers)
        return None if seconds < 0 else seconds * 1000


NO_POLICY = Policy((), None)


def _quorum_time(quorum: Key | Group, signers: dict[Key, int]) -> int:
    if isinstance(quorum, Key):
        return signers.get(quorum, -1)
    return sorted(_quorum_time(member, signers) for member in quorum.members)[-quorum.threshold]


POLICY_CHARS_MAX = 262_144
POLICY_ITEMS_MAX = 100


def parse_policy(text: str) -> Policy:
    """Reads a policy file (C2SP tlog-policy)."""
    if len(text) > POLICY_CHARS_MAX or re.search("[\0-\x08\x0b-\x1f\x7f\ud800-\udfff]", text):
        raise _malformed("it is too long, or not valid text")
    # A truncated file could require fewer cosignatures than intended.
    if not text.endswith("\n"):
        raise _malformed("missing final newline")
    draft = _PolicyParser()
    for number, line in enumerate(text[:-1].split("\n"), 1):
        words = [word for word in re.split("[ \t]+", line) if word != ""]
        if words and not words[0].startswith("#"):
            try:
                draft.take(words[0], words[1:])
            except QedError as error:
                raise _malformed(f"line {number}: {error.message}") from None
    if not draft.has_quorum:
        raise _malformed("it has no quorum line")
    return Policy(tuple(draft.witnesses), draft.quorum, tuple(draft.logs))


def policy_for(log: Key, text: str | None) -> Policy:
    """Rejects a policy for other keys: it may name a later one because this one was stolen."""
    policy = NO_POLICY if text is None else parse_policy(text)
    if policy.logs and log not in policy.logs:
        message = f"the policy does not cover the log {log.vkey}: use the vkey in its log line"
        raise QedError("vkey-unknown", message)
    return policy


def _malformed(why: str) -> QedError:
    return QedError("option-malformed", f"invalid policy: {why}")


class _PolicyParser:
    """Holds the definitions parsed so far."""

    def __init__(self) -> None:
        self.logs: list[Key] = []
        self.witnesses: list[Key] = []
        self.names: dict[str, Key | Group] = {}
        self.members: set[str] = set()
        self.groups = 0
        self.has_quorum = False
        self.quorum: Key | Group | None = None

    def take(self, keyword: str, words: list[str]) -> None:
        if keyword == "log":
            self._take_key(self.logs, LOG_KEY, words)
        elif keyword == "witness":
            name = self._free_name(words)
            self.names[name] = self._take_key(self.witnesses, COSIGNER_KEY, words[1:])
        elif keyword == "group":
            self._take_group(words)
        elif keyword == "quorum":
            is_known = len(words) == 1 and (words[0] == "none" or words[0] in self.names)
            _need(is_known and not self.has_quorum, "it has to name one quorum, defined before")
            self.has_quorum, self.quorum = True, self.names.get(words[0])
        else:
            _need(False, "expected log, witness, group or quorum")

    def _free_name(self, words: list[str]) -> str:
        is_free = len(words) > 0 and words[0] != "none" and words[0] not in self.names
        _need(is_free, "it has a missing or duplicate name")
        return words[0]

    def _take_key(self, keys: list[Key], kind: int, words: list[str]) -> Key:
        _need(len(words) in (1, 2), "it needs a vkey, and at most a URL after it")
        key = parse_vkey(words[0])
        is_new = all(key.public_key != other.public_key for other in keys)
        _need(key.kind == kind, "its key is of the wrong type")
        _need(is_new and len(keys) < POLICY_ITEMS_MAX, "duplicate key or too many keys")
        keys.append(key)
        return key

    def _take_group(self, words: list[str]) -> None:
        name = self._free_name(words)
        members = words[2:]
        self.groups += 1
        _need(self.groups <= POLICY_ITEMS_MAX, "there are too many groups")
        for member in members:
            is_new = member in self.names and member not in self.members
            _need(is_new, f"{member[:80]!r} is not defined before, or is a member already")
            self.members.add(member)
        named = {"any": 1, "all": len(members)}
        count = named.get(words[1]) or decode_decimal(words[1]) if len(words) > 2 else None
        if count is None or not 1 <= count <= len(members):
            raise _malformed("the group has an invalid threshold")
        self.names[name] = Group(count, tuple(self.names[member] for member in members))


def _need(valid: bool, why: str) -> None:
    if not valid:
        raise QedError("option-malformed", why)
