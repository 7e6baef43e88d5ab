"""Canonical JSON (RFC 8785), so that an object has the same digest in every SDK."""

import json
import math
from collections.abc import Mapping
from datetime import date, datetime
from decimal import Decimal
from uuid import UUID

from .errors import QedError
from .notes import NUMBER_LIMIT
from .times import format_timestamp

_DEPTH_MAX = 64
_EXPONENT_FROM = 1e21


def canonical_json(value: object, path: str = "the event", depth: int = 0) -> str:
    """Dates and UUIDs become strings. Values that would lose content are rejected."""
    if depth >= _DEPTH_MAX and isinstance(value, list | tuple | Mapping):
        raise _invalid("the event", f"is circular or nested deeper than {_DEPTH_MAX} levels")
    match value:
        case None | bool():
            return json.dumps(value)
        case str():
            return _string(value, path)
        case int() | float():
            return _number(value, path)
        case datetime():
            return _string(format_timestamp(value), path)
        case date() | UUID():
            return _string(str(value), path)
        case list() | tuple():
            items = (canonical_json(one, f"{path}[{i}]", depth + 1) for i, one in enumerate(value))
            return f"[{','.join(items)}]"
        case Mapping():
            keys = {name: _string(name, f"a key in {path}") for name in value}
            fields = (
                keys[name] + ":" + canonical_json(value[name], f"{path}.{name}", depth + 1)
                for name in sorted(keys, key=lambda name: name.encode("utf-16-be"))
            )
            return "{" + ",".join(fields) + "}"
    raise _invalid(path, f"is not a JSON value: got {type(value).__name__}")


def _string(value: object, path: str) -> str:
    if not isinstance(value, str):
        raise _invalid(path, "is not a string")
    try:
        value.encode()
    except UnicodeEncodeError:
        raise _invalid(path, "contains a lone surrogate") from None
    return json.dumps(value, ensure_ascii=False)


def _number(value: float, path: str) -> str:
    size = abs(value)
    if size >= NUMBER_LIMIT and (isinstance(value, int) or size < _EXPONENT_FROM):
        raise _invalid(path, "is too large to be exact: encode it as a string")
    if not math.isfinite(value):
        raise _invalid(path, f"is {value}, which JSON cannot represent")
    if size < NUMBER_LIMIT and value == int(value):
        return str(int(value))
    return format(Decimal(repr(float(value))), "f" if 1e-6 <= size < _EXPONENT_FROM else "e")


def _invalid(path: str, reason: str) -> QedError:
    return QedError("bad-request", f"{path} {reason}")
