"""QED_SEARCH is a node, its vkey and an admin key. Its log has a rule for `action`.

Versions 2 to 7 are logins of acme, dated from January 6 down to January 1, 2020. The first four
failed, the first has the label `mine`, and the last is erased. Version 8 is a failed login of
globex.
"""

import json
import os
import unittest
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

from qed_client import Client, IncompleteError, QedError, Tenant, VerificationError

from .test_live import Response, Send, connect, editing

ENDPOINT, VKEY, ADMIN = os.environ.get("QED_SEARCH", "").split() or ("", "", "")
SKIPPED = "witness-quorum", "freshness"


def client_of(asked: dict[str, Any] | None = None, **options: Any) -> Client:
    """`asked` changes each search, so the response is genuine but for an admin's request."""

    def change(send: Send) -> Send:
        def respond(method: str, path: str, body: bytes, headers: Any, seconds: float) -> Response:
            if path.startswith("/search") and asked is not None:
                body = json.dumps(json.loads(body) | asked).encode()
                headers = {**headers, "api-key": ADMIN}
            return send(method, path, body, headers, seconds)

        return respond

    defaults = {"endpoints": ENDPOINT, "trust": VKEY, "api_key": ADMIN, "tenant": "acme"}
    return connect(change, **defaults | options)


def search_all(client: Client, **options: Any) -> list[int]:
    found = client.quick_search("outcome:failure", **options)
    rest = search_all(client, **options | {"cursor": found.cursor}) if found.cursor else []
    return [event.version for event in found.events] + rest


@unittest.skipUnless(VKEY, "QED_SEARCH is not set")
class SearchTest(unittest.TestCase):
    def test_pages(self) -> None:
        client = client_of()
        self.assertEqual(search_all(client, limit=3, since="9999d"), [5, 4, 3, 2])
        self.assertEqual(search_all(client, limit=3, sort="time"), [2, 3, 4, 5])
        self.assertEqual(search_all(client, order="asc", until="2020-01-04"), [4, 5])
        found = client_of({"limit": 1}).quick_search("outcome:failure")
        self.assertEqual(found.unsearched, (1, 0, 0, 0, 0))
        self.assertEqual(found.events[1].event_time, datetime(2020, 1, 4, tzinfo=UTC))

    def test_tenants(self) -> None:
        self.assertEqual(search_all(client_of(tenant=None), all_tenants=True), [8, 5, 4, 3, 2])
        self.assertEqual(search_all(client_of(), all_tenants=True), [5, 4, 3, 2])
        self.assertRaisesRegex(QedError, "tenant-required", client_of(tenant=None).quick_search)
        wrong = client_of(tenant=Tenant("acme", bytes(16)))
        self.assertRaisesRegex(IncompleteError, "tenant-unproven", wrong.quick_search)

    def test_list_and_event_stay_in_the_tenant(self) -> None:
        acme, unscoped = client_of(), client_of(tenant=None)
        for events, versions in [
            (acme.list(), [2, 3, 4, 5, 6, 7]),
            (acme.list(from_=3, to=4), [3, 4]),
            (acme.list(from_=7, all_tenants=True), [7]),
            (unscoped.list(tenant="globex"), [8]),
            (unscoped.list(from_=7, to=9, all_tenants=True), [7, 8, 9]),
            (unscoped.list(to=0, all_tenants=True), [0]),
        ]:
            self.assertEqual([event.version for event in events], versions)
        self.assertRaisesRegex(QedError, "tenant-required", unscoped.list)
        self.assertRaisesRegex(QedError, "not both", unscoped.list, tenant="a", all_tenants=True)
        self.assertRaisesRegex(QedError, "range-reversed", unscoped.list, from_=1, to=0)
        self.assertRaisesRegex(QedError, "version-unknown", acme.event, 8)
        self.assertEqual(unscoped.event(8).tenant, "globex")

    def test_save_requires_keep_proof(self) -> None:
        self.assertRaisesRegex(QedError, "keep_proof", client_of().find_by_label("mine").save)

    def test_empty_trail_under_a_supplied_tenant_key(self) -> None:
        client = client_of()
        self.assertEqual(
            client.find_by_label(tenant="newco").verdict.not_checked, (*SKIPPED, "log-index")
        )
        for name, expected in ("acme", ()), ("newco", ("tenant-key",)):
            viewer = client_of(api_key=client.create_viewer_token(tenant=name).token, tenant=name)
            not_checked = viewer.find_by_label("absent").verdict.not_checked
            self.assertEqual(not_checked, (*SKIPPED, "log-index", *expected))
            self.assertEqual(viewer.quick_search("absent").events, [])
            absence = client.membership("absent", tenant=name).verdict
            self.assertEqual(absence.status, "verified")
            absence = client_of().membership("absent", tenant=client.tenant_key(name)).verdict
            self.assertEqual(absence.not_checked, not_checked)
            self.assertEqual(absence.status, "partial" if expected else "verified")
            verdict = viewer.find_by_label("absent").verdict.status
            self.assertEqual(verdict, "partial" if expected else "verified")

    def test_verdict(self) -> None:
        client = client_of(allow_incomplete=True)
        for result in client.quick_search(), client.quick_search_stats():
            self.assertEqual(result.verdict.status, "partial")
        client = editing(client, "/search", lambda page: page["unsearched"].update(withheld=1))
        self.assertEqual(client.quick_search().verdict.status, "incomplete")

    @unittest.skipUnless("QED_NO_TENANTS" in os.environ, "QED_NO_TENANTS is not set")
    def test_empty_trail_before_the_first_tenant(self) -> None:
        endpoint, vkey, admin = os.environ["QED_NO_TENANTS"].split()
        client = Client(endpoint, trust=vkey, api_key=admin, tenant="newco")
        self.assertEqual((client.quick_search().events, client.quick_search_stats().count), ([], 0))
        self.assertEqual(client.find_by_label().count, 0)

    def test_stats(self) -> None:
        stats: Any = client_of().quick_search_stats(
            "login", by=["outcome"], top=1, buckets=5, fields=True
        )
        self.assertEqual((stats.count, stats.by["outcome"]), (5, ({"failure": 4}, 1, 0, False)))
        self.assertEqual(stats.histogram.width, timedelta(days=1))
        self.assertEqual(stats.fields.names["action"], 5)

    def test_rejects_events_outside_the_scope(self) -> None:
        for asked in {"tenant": "globex"}, {"from": 0}, {"order": "asc"}, {"at": 7}:
            with self.assertRaisesRegex(VerificationError, "query-mismatch"):
                client_of(asked).quick_search(from_=3)
        token = client_of().create_viewer_token(label="mine").token
        self.assertEqual(search_all(client_of(api_key=token)), [2])
        self.assertRaisesRegex(
            VerificationError, "scope", client_of({}, api_key=token).quick_search
        )

    def test_rejects_answers_to_other_requests(self) -> None:
        unproven = editing(client_of(), "/search", lambda page: page.update(proof=None))
        for client in client_of({"limit": 3}), unproven:
            self.assertRaisesRegex(
                VerificationError, "proof-malformed", client.quick_search, limit=2
            )
        with self.assertRaisesRegex(VerificationError, "answered for version 7"):
            client_of({"at": 7}).quick_search_stats()

    def test_without_a_full_answer(self) -> None:
        client = editing(client_of(), "/search", lambda page: page["unsearched"].update(withheld=1))
        for call in client.quick_search, client.quick_search_stats:
            self.assertRaisesRegex(IncompleteError, "payload-withheld", call)

    def test_empty_label_result_names_a_missing_rule(self) -> None:
        [note] = client_of().find_by_label([["action:logout", "outcome:failure", "plain"]]).notes
        self.assertIn('"outcome"', note)

    def test_label_result_names_unlabelled_events(self) -> None:
        for label, has_caveat in ("action:login", True), ("plain", False), ("qed:unparsed", False):
            found = client_of().find_by_label(label)
            self.assertEqual("unlabelled-events" in found.verdict.not_checked, has_caveat)
            self.assertEqual(found.verdict.status, "verified")
        counted = client_of().find_by_label(["action:login", "plain"], limit=0)
        self.assertIn("unlabelled-events", counted.verdict.not_checked)

    def test_expired_payloads_are_not_checked_for_holds(self) -> None:
        found = client_of().find_by_label("mine")
        self.assertEqual(found.verdict.not_checked, (*SKIPPED, "log-index"))
        found = replace(found, events=[replace(found.events[0], payload_status="expired")])
        self.assertEqual(found.verdict.not_checked, (*SKIPPED, "log-index", "holds-and-extensions"))
        page = client_of().quick_search("")
        self.assertEqual(page.verdict.not_checked, (*SKIPPED, "query-match"))
        page = replace(page, unsearched=page.unsearched._replace(expired=1))
        self.assertEqual(
            page.verdict.not_checked, (*SKIPPED, "query-match", "holds-and-extensions")
        )
