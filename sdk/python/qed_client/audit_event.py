"""The standard audit event, and the salt that keeps an erased payload from being guessed."""

import secrets
from collections.abc import Mapping
from datetime import UTC, datetime

from .canonical import canonical_json
from .errors import QedError
from .times import format_timestamp

Entity = Mapping[str, str | None]
_ENTITY_FIELDS = "id", "type", "name", "email"


def audit_payload(
    action: object,
    actor: object,
    targets: object,
    occurred_at: datetime | str | None,
    outcome: object,
    context: object,
    metadata: object,
) -> str:
    """Validates the event, and adds its time and a salt. Empty fields are omitted."""
    if not isinstance(targets, list | tuple | None):
        raise _invalid("targets must be a list")
    fields = {
        "action": _text(action, "action"),
        "actor": _entity(actor, "actor"),
        "targets": [_entity(one, f"targets[{i}]") for i, one in enumerate(targets or ())],
        "occurredAt": format_timestamp(datetime.now(UTC) if occurred_at is None else occurred_at),
        "outcome": None if outcome in (None, "") else _text(outcome, "outcome"),
        "context": None if context is None else _mapping(context, "context"),
        "metadata": None if metadata is None else _mapping(metadata, "metadata"),
    }
    return salted({name: value for name, value in fields.items() if value})


def _entity(value: object, path: str) -> Entity:
    """Rejects unknown fields, so that passing a whole user record cannot log its secrets."""
    fields = _mapping(value, path)
    entity = {"id": _text(fields.get("id"), f"{path}.id")}
    for name, text in fields.items():
        if name not in _ENTITY_FIELDS:
            advice = f"use {', '.join(_ENTITY_FIELDS)}, and put other data in metadata"
            raise _invalid(f"{path} has the unknown field {name!r}; {advice}")
        if text not in (None, ""):
            entity[name] = _text(text, f"{path}.{name}")
    return entity


def _text(value: object, path: str) -> str:
    if not isinstance(value, str) or not value:
        raise _invalid(f"{path} must be a non-empty string")
    return value


def _mapping(value: object, path: str) -> Mapping[str, object]:
    if not isinstance(value, Mapping):
        raise _invalid(f"{path} must be a dict")
    return value


def _invalid(reason: str) -> QedError:
    return QedError("bad-request", f"cannot record the event: {reason}")


def salted(value: Mapping[str, object]) -> str:
    """JSON with a random `salt` field. Use the same text for retries and membership proofs."""
    if not isinstance(value, Mapping) or "salt" in value:
        raise QedError("bad-request", 'cannot salt the value: expected a mapping without "salt"')
    return canonical_json({**value, "salt": secrets.token_hex(16)})
