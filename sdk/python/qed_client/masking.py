"""Masks the secrets of a standard audit event. See "Masked values" in the specification."""

import json
from string import ascii_lowercase, ascii_uppercase
from typing import Literal

from .canonical import canonical_json

_PASSWORD_NAMES = {
    "password",
    "passwordhash",
    "passworddigest",
    "passwordsalt",
    "passwordconfirmation",
    "passwordchallenge",
    "password1",
    "password2",
    "confirmpassword",
    "currentpassword",
    "encryptedpassword",
    "oldpassword",
    "rawpassword",
    "newpassword",
    "newpasswordconfirmation",
    "newpassword1",
    "newpassword2",
}
_SECRET_NAMES = {
    "secret",
    "clientsecret",
    "apikey",
    "apitoken",
    "accesstoken",
    "refreshtoken",
    "authtoken",
    "privatekey",
    "authenticitytoken",
    "secretkeybase",
    "authenticationtoken",
    "confirmationtoken",
    "invitationtoken",
    "resetpasswordtoken",
    "unlocktoken",
    "passwordresettoken",
    "otpsecret",
    "remembertoken",
    "plaintexttoken",
    "twofactorsecret",
    "twofactorrecoverycodes",
    "secretkey",
    "csrftoken",
    "csrfmiddlewaretoken",
    "authorization",
    "proxyauthorization",
    "cookie",
    "setcookie",
    "xapikey",
    "xauthtoken",
    "xcsrftoken",
    "xxsrftoken",
    "httpauthorization",
    "httpproxyauthorization",
    "httpcookie",
    "httpxapikey",
    "httpxauthtoken",
    "httpxcsrftoken",
    "httpxxsrftoken",
    "phpauthpw",
}
_VALUE_NAMES = {"from", "to", "old", "new", "before", "after", "value"}
# Only ASCII letters are folded, because Unicode's case mappings differ between languages.
_FOLD = str.maketrans(ascii_uppercase, ascii_lowercase, "_-")
_REDACTED = "[redacted]"
_EVENT_BYTES_MAX = 1024 * 1024

# How much of a value is masked: "secret" spares most members of an object, and "password" none.
_Secrecy = Literal["plain", "secret", "password"]


def mask_secrets(payload: str) -> str:
    """Takes canonical JSON, in which a secret such as a UUID is already a string."""
    fields = json.loads(payload)
    masked = canonical_json(_mask(fields, "plain", _REDACTED, _REDACTED))
    if len(masked.encode()) <= _EVENT_BYTES_MAX:
        return masked
    # The shortest string and number cannot enlarge the event.
    return canonical_json(_mask(fields, "plain", "", 0))


def _mask(value: object, secrecy: _Secrecy, text: str, number: str | int) -> object:
    is_secret = secrecy != "plain"
    match value:
        case str() if is_secret:
            return text
        case int() | float() if is_secret and not isinstance(value, bool):
            return number
        case list():
            return [_mask(item, secrecy, text, number) for item in value]
        # Node encodes bytes as such an object.
        case {"type": "Buffer", "data": list()} if is_secret:
            return text
        case dict():
            return {
                name: _mask(field, _secrecy_of(name, secrecy), text, number)
                for name, field in value.items()
            }
    return value


def _secrecy_of(member: str, parent: _Secrecy) -> _Secrecy:
    name = member.translate(_FOLD)
    if parent == "password" or name in _PASSWORD_NAMES:
        return "password"
    if name in _SECRET_NAMES or (parent == "secret" and name in _VALUE_NAMES):
        return "secret"
    return "plain"
