"""Queues standard audit events at a gateway, which delivers them and verifies their receipts."""

import secrets
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from ssl import SSLContext

from .audit_event import Entity, audit_payload
from .client import INTERACTIVE_TIMEOUT
from .credentials import read_credential
from .errors import QedError
from .headers import Tenant
from .transport import NodePool, post

_UNKNOWN_HINT = (
    "The event may be queued. Once the gateway has delivered its spool, "
    "search for it before you record it again."
)


@dataclass(frozen=True, slots=True)
class Queued:
    """A gateway's word that the event is on its disk. It is no receipt, and proves nothing."""

    range: int | None
    """The number that identifies the gateway. None until it has one."""
    offset: int
    """The event's position in the gateway's spool, not in the log."""


class GatewayClient:
    """A thread-safe client of one gateway. Another one would not recognise a retry.

    - `api_key`: the one that the gateway was started with.
    - `tenant`: the default for events.
    - `timeout`: seconds for one call, including retries.
    """

    def __init__(
        self,
        endpoint: str,
        *,
        api_key: str | None = None,
        tenant: str | Tenant | None = None,
        timeout: float = INTERACTIVE_TIMEOUT,
        ssl_context: SSLContext | None = None,
    ) -> None:
        api_key, self._tenant = read_credential(api_key, tenant)
        self._pool = NodePool([endpoint], api_key, ssl_context)
        self._timeout = timeout

    def record(
        self,
        *,
        action: str,
        actor: Entity,
        on_behalf_of: Entity | None = None,
        targets: Sequence[Entity] | None = None,
        occurred_at: datetime | str | None = None,
        outcome: str | None = None,
        context: Mapping[str, object] | None = None,
        metadata: Mapping[str, object] | None = None,
        tenant: str | Tenant | None = None,
    ) -> Queued:
        """Queues the event of `Client.record` once. Each call queues a new event."""
        payload = audit_payload(
            action, actor, on_behalf_of, targets, occurred_at, outcome, context, metadata
        )
        body = {"event": payload}
        tenant = self._tenant if tenant is None else tenant
        if tenant is not None:
            body["tenant"] = tenant if isinstance(tenant, str) else tenant.name
        request = replace(post("/events", body, secrets.token_hex(16)), is_for_gateway=True)
        try:
            response = self._pool.call(request, time.monotonic() + self._timeout)
        except QedError as error:
            if error.code != "outcome-unknown":
                raise
            raise QedError(error.code, error.message, _UNKNOWN_HINT) from error.__cause__
        match response:
            case {"range": int() | None as number, "offset": int(offset)}:
                return Queued(number, offset)
        message = f"{self._pool.nodes[0].endpoint} accepted the event, but is not a gateway"
        hint = "If it is a node, the event is logged. Use Client, which verifies the receipt."
        raise QedError("outcome-unknown", message, hint)
