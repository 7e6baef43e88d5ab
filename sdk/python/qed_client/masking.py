"""Masks the secrets of a standard audit event. See "Masked values" in the specification."""

import json
from string import ascii_lowercase, ascii_uppercase

from .canonical import canonical_json

_SECRET_NAMES = {
    "password",
    "passwordhash",
    "passworddigest",
    "currentpassword",
    "newpassword",
    "oldpassword",
    "secret",
    "clientsecret",
    "apikey",
    "accesstoken",
    "refreshtoken",
    "privatekey",
    "authorization",
    "cookie",
}
_SIDE_NAMES = {"from", "to", "old", "new"}
# Only ASCII letters are folded, because Unicode's case mappings differ between languages.
_FOLD = str.maketrans(ascii_uppercase, ascii_lowercase, "_-")
_REDACTED = "[redacted]"
_EVENT_BYTES_MAX = 1024 * 1024


def mask_secrets(payload: str) -> str:
    """Takes canonical JSON, in which a secret such as a UUID is already a string."""
    fields = json.loads(payload)
    masked = canonical_json(_mask(fields, False, _REDACTED, _REDACTED))
    if len(masked.encode()) <= _EVENT_BYTES_MAX:
        return masked
    # The shortest string and number cannot enlarge the event.
    return canonical_json(_mask(fields, False, "", 0))


def _mask(value: object, is_secret: bool, text: str, number: str | int) -> object:
    match value:
        case str() if is_secret:
            return text
        case int() | float() if is_secret and not isinstance(value, bool):
            return number
        case list():
            return [_mask(item, is_secret, text, number) for item in value]
        # Node encodes bytes as such an object.
        case {"type": "Buffer", "data": list()} if is_secret:
            return text
        case dict():
            return {
                name: _mask(field, _holds_secret(name, is_secret), text, number)
                for name, field in value.items()
            }
    return value


def _holds_secret(name: str, is_in_secret: bool) -> bool:
    folded = name.translate(_FOLD)
    return folded in _SECRET_NAMES or (is_in_secret and folded in _SIDE_NAMES)
