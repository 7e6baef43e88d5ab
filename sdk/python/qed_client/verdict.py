"""How much of a result is proven, as in the command line and the other SDKs."""

from collections import Counter
from dataclasses import dataclass
from typing import Literal

from .caveats import CaveatCode
from .payloads import PayloadStatus

VerdictStatus = Literal["verified", "partial", "incomplete"]
"""
- `verified` (OK): everything that was asked is proven.
- `partial` (PARTIAL): a check that is weaker by design has passed.
- `incomplete` (INCOMPLETE): what was asked could not be checked.

A failed verification (FAILED) has no result: it raises `VerificationError`.
"""

IndexClaim = Literal["completeness", "absence", "the first version"]
"""The part of a result that is true only if the log built its index correctly.

An audit checks that. Inclusion never relies on the index.
"""


@dataclass(frozen=True, slots=True)
class Verdict:
    """What a result proves, and what it does not."""

    status: VerdictStatus
    not_checked: tuple[CaveatCode, ...] = ()
    """The codes of what the result does not cover."""
    relies_on_index: IndexClaim | None = None
    """The part of the result that relies on the log's index."""
    payloads: Counter[PayloadStatus] | None = None
    """The number of a label query's events with each payload status."""
