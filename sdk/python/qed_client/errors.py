"""The errors of this package. Their codes are those of docs/errors.md."""

from __future__ import annotations

from typing import Any


class QedError(Exception):
    """Something was not done, or could not be checked. That says nothing against the log.

    Programs compare `code`; the texts are for people. `hint` is the next step where the message
    does not say it.
    """

    def __init__(self, code: str, message: str, hint: str | None = None) -> None:
        super().__init__(f"{message} ({code}){'' if hint is None else f'. {hint}'}")
        self.code = code
        self.message = message
        self.hint = hint


class Refused(QedError):
    """Something was checked and is false. Do not believe the answer.

    `evidence` is set if the log has signed two things that contradict each other. Keep it as a JSON
    file: anybody can check it with `qed client verify-evidence`.
    """

    evidence: dict[str, Any] | None = None


REFUSALS = frozenset(
    {
        "proof-malformed",
        "proof-question",
        "note-malformed",
        "note-unsigned",
        "signature-invalid",
        "origin-mismatch",
        "snapshot-mismatch",
        "history-mismatch",
        "hyper-mismatch",
        "consistency-mismatch",
        "head-rollback",
    }
)


def require(holds: bool, code: str, message: str) -> None:
    if not holds:
        raise Refused(code, message)
