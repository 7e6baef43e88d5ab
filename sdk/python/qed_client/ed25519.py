"""Checks Ed25519 keys and signatures by the rules of docs/reference/spec.md, section 6."""

from functools import lru_cache

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

P = 2**255 - 19
D = -121665 * pow(121666, -1, P) % P
_Y_OF_ORDER_8 = 0x05FC536D880238B13933C6D305ACDFD5F098EFF289F4C345B027B2C28F95E826
_LOW_ORDER = 0, 1, P - 1, _Y_OF_ORDER_8, P - _Y_OF_ORDER_8
"""The y coordinates of the eight points of low order."""


def is_public_key(encoded: bytes) -> bool:
    """True for the canonical encoding of a point that is not of low order."""
    y = int.from_bytes(encoded, "little") % 2**255
    # There is an x if (y² - 1) / (d·y² + 1) is a square, which is so if the product is one.
    is_point = pow((y * y - 1) * (D * y * y + 1), (P - 1) // 2, P) == 1
    return len(encoded) == 32 and y < P and y not in _LOW_ORDER and is_point


@lru_cache(maxsize=32)
def is_signed(public_key: bytes, message: bytes, signature: bytes) -> bool:
    """`public_key` has passed `is_public_key`."""
    try:
        Ed25519PublicKey.from_public_bytes(public_key).verify(signature, message)
    except InvalidSignature:
        return False
    # OpenSSL accepts a first half of low order.
    return is_public_key(signature[:32])
