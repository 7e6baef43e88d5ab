"""How much of a result is proven, as in the command line and the other SDKs."""

from typing import Literal

Verdict = Literal["verified", "partial", "incomplete"]
"""
- `verified` (OK): everything that was asked is proven.
- `partial` (PARTIAL): a check that is weaker by design has passed.
- `incomplete` (INCOMPLETE): what was asked could not be checked.

A failed verification (FAILED) has no result: it raises `VerificationError`.
"""
