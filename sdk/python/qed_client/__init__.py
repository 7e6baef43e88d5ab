"""The client of a qed log: adds events, finds them, fetches proofs, and checks every response.

    from qed_client import Client

    log = Client("http://127.0.0.1:8800", trust="qed.local/…")  # qed start prints the vkey
    added = log.add("alice pays bob 10")
    assert log.membership("alice pays bob 10").exists

Everything that is returned was signed by the log, belongs to the one history that this client has
seen so far, and matches the request. `VerificationError` means that verification failed, and
`IncompleteError` that a check could not be completed. Quick searches are the exception: their
events are proven, but what matches, and every count, is the node's word.
"""

from .audit_event import salted
from .caveats import CaveatCode
from .client import Client
from .credentials import DEFAULT_TENANT
from .errors import IncompleteError, QedError, VerificationError
from .gateway import GatewayClient, Queued
from .headers import Kind, Tenant
from .payloads import Erasure, LoggedEvent
from .proofs import SignedSnapshot, Snapshot
from .receipts import Added, Event
from .results import Incremental, LabelResult, Membership
from .retention import LoggedRetention, RetentionPolicy
from .saved import Verifier
from .search_results import Match, QuickSearchResult, QuickStats
from .verdict import Verdict
from .viewer import ViewerToken

__all__ = [
    "DEFAULT_TENANT",
    "Added",
    "CaveatCode",
    "Client",
    "Erasure",
    "Event",
    "GatewayClient",
    "IncompleteError",
    "Incremental",
    "Kind",
    "LabelResult",
    "LoggedEvent",
    "LoggedRetention",
    "Match",
    "Membership",
    "QedError",
    "Queued",
    "QuickSearchResult",
    "QuickStats",
    "RetentionPolicy",
    "SignedSnapshot",
    "Snapshot",
    "Tenant",
    "Verdict",
    "VerificationError",
    "Verifier",
    "ViewerToken",
    "salted",
]
