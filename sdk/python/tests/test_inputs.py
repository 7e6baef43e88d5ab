import json
import os
import re
import unittest
from datetime import date
from typing import Any
from unittest.mock import Mock
from uuid import uuid4

from qed_client import DEFAULT_TENANT, Client, IncompleteError, QedError, Verifier
from qed_client.headers import bytes_of
from qed_client.times import to_ms

from .test_tenants import VECTORS


def recorded(event: dict[str, Any]) -> str:
    client = Mock()
    arguments = {re.sub("(?=[A-Z])", "_", name).lower(): value for name, value in event.items()}
    Client.record(client, **arguments)
    return re.sub("[0-9a-f]{32}", "", client.add.call_args.args[0])


class InputsTest(unittest.TestCase):
    def test_record_vectors(self) -> None:
        for case in VECTORS["records"]:
            self.assertEqual(recorded(case["event"]), case["payload"])
        for case in VECTORS["invalidRecords"]:
            with self.assertRaisesRegex((QedError, TypeError), re.escape(case["error"])):
                recorded({"action": "a", "actor": {"id": "u"}} | case["change"])

    def test_masks_at_the_size_limit(self) -> None:
        case = VECTORS["largeRecord"]
        room = 2**20 - len(case["redacted"].encode()) + len("<padding>") - 32
        for excess, payload in enumerate([case["redacted"], case["shortest"]]):
            padding = "x" * (room + excess)
            event = json.loads(json.dumps(case["event"]).replace("<padding>", padding))
            self.assertEqual(recorded(event).replace(padding, "<padding>"), payload)

    def test_masks_a_copy_of_values_that_become_strings(self) -> None:
        key = uuid4()
        metadata = {"api_key": {"to": (key,)}}
        payload = recorded({"action": "a", "actor": {"id": "u"}, "metadata": metadata})
        self.assertIn('{"api_key":{"to":["[redacted]"]}}', payload)
        self.assertEqual(metadata, {"api_key": {"to": (key,)}})

    def test_rejects_values_that_would_lose_content(self) -> None:
        circular: list[object] = []
        circular.append(circular)
        for value in float("nan"), 10**400, {1: 2}, {1}, b"a", "\ud800", circular:
            self.assertRaises(QedError, bytes_of, {"value": value})

    def test_time_bounds(self) -> None:
        for day in "1970-01-02", date(1970, 1, 2):
            self.assertEqual((to_ms(day), to_ms(day, is_end=True)), (86_400_000, 172_799_999))
        self.assertEqual(to_ms("1970-01-01t01:00:60.5+01:00"), 59_999)
        self.assertEqual(to_ms("1m", now=61_000), 1_000)
        for text in "", "1m", "2026-02-30", "2026-03-01T12:00:00":
            self.assertRaises(QedError, to_ms, text)

    @unittest.skipUnless("QED_BOUND" in os.environ, "QED_BOUND is not set")
    def test_a_mistake_is_neither_a_result_nor_a_failed_verification(self) -> None:
        url, vkey, key = os.environ["QED_BOUND"].split()
        client = Client(url, trust=vkey, api_key=key, timeout=120)
        version = client.add({"lot": 1}).version
        mistakes: list[tuple[Any, dict[str, Any]]] = [
            (client.list, {"tenant": DEFAULT_TENANT}),
            (client.create_viewer_token, {"label": None}),
            (client.membership, {"payload": {"payload": {"lot": 1}}}),
            (client.membership, {"payload": {"payload": {"lot": 1}, "version": version}}),
            (Client, {"endpoints": url, "trust": vkey, "tenant": DEFAULT_TENANT}),
        ]
        for call, arguments in mistakes:
            with self.subTest(call.__name__):
                with self.assertRaisesRegex(QedError, "bad-request") as caught:
                    call(**arguments)
                self.assertIs(type(caught.exception), QedError)

        client.add({"payload": "logged"})
        self.assertTrue(client.membership({"payload": "logged"}).exists)
        self.assertFalse(client.membership('{"payload":"absent"}').exists)

    @unittest.skipUnless("QED_BOUND" in os.environ, "QED_BOUND is not set")
    def test_dicts_and_partial_proofs(self) -> None:
        url, vkey, key = os.environ["QED_BOUND"].split()
        client, label = Client(url, trust=vkey, api_key=key, timeout=120), "python:part"
        added = [client.add({"b": i, "a": 1.0}, labels=[label]) for i in range(2)]
        self.assertTrue(client.membership({"a": 1, "b": 0}).exists)
        verifier = Verifier(trust=vkey, tenant=client.tenant_key("acme"))

        def verify(**options: Any) -> int | None:
            proof: Any = client.find_by_label(label, keep_proof=True, **options).save()
            return verifier.find_by_label(proof, label).count

        self.assertEqual(verify(logged_since="1h", limit=2), 2)
        for part in {"limit": 1}, {"limit": 0}, {"from_": added[1].version}, {"logged_until": "1d"}:
            self.assertRaisesRegex(IncompleteError, "result-incomplete", verify, **part)


class RecordRetry(unittest.TestCase):
    @unittest.skipUnless("QED_BOUND" in os.environ, "QED_BOUND is not set")
    def test_logs_once_across_restarts(self) -> None:
        url, vkey, api_key = os.environ["QED_BOUND"].split()

        def record(key: str, role: str, time: str | None, **options: Any) -> Any:
            client = Client(url, trust=vkey, api_key=api_key, timeout=120, **options)
            actor: Any = {"id": "u", "metadata": {"role": role, "share": 1e21}}
            return client.record(
                action="retried", actor=actor, occurred_at=time, idempotency_key=f"py/{key}"
            )

        for key, time in ("default", None), ("dated", "2001-01-01T00:00:00Z"):
            first, again = record(key, "admin", time), record(key, "admin", time)
            fields = json.loads(json.dumps(again.to_json()))
            self.assertEqual(
                [fields[name] for name in ("version", "time", "eventDigest", "verified")],
                [first.version, to_ms(first.time), first.event_digest.hex(), True],
            )
            for change in ("guest", time), ("admin", "2002-01-01T00:00:00Z"):
                self.assertRaisesRegex(QedError, "key-reused", record, key, *change)
        self.assertRaisesRegex(QedError, "occurred at 2001", record, "dated", "admin", None)
        self.assertRaisesRegex(QedError, "not sent", record, "d", "a", None, send_payloads=False)

    def test_ignores_malformed_original_values(self) -> None:
        salt, time = "ab" * 16, "2026-03-01T12:00:00.000Z"
        for values in ("", time), (f"{salt} fraud", time), (1, time), (salt, "2026"), (salt, None):
            client, error = Mock(), QedError("key-reused", "reused")
            error.original = dict(zip(("salt", "occurredAt"), values))
            client.add.side_effect = error
            with self.assertRaisesRegex(QedError, "key-reused"):
                Client.record(client, action="a", actor={"id": "u"}, idempotency_key="k")
            client.add.assert_called_once()


class ViewerScope(unittest.TestCase):
    def test_none_is_rejected(self) -> None:
        for name in "tenant", "label":
            scope: dict[str, Any] = {name: None}
            with self.assertRaisesRegex(QedError, "is None"):
                Client.create_viewer_token(Mock(), **scope)
