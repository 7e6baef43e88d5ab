"""QED_APPLICATION is a node or its public address, its vkey, and an application's API key."""

import os
import secrets
import unittest

from qed_client import DEFAULT_TENANT, Client, Event, QedError


@unittest.skipUnless("QED_APPLICATION" in os.environ, "QED_APPLICATION is not set")
class ApplicationTest(unittest.TestCase):
    def test_application_key_records_searches_and_links(self) -> None:
        endpoint, vkey, key = os.environ["QED_APPLICATION"].split()
        log, restarted = (Client(endpoint, trust=vkey, api_key=key) for _ in range(2))
        for name in ("python-a", "python-b", None):
            tenant, actor = name or DEFAULT_TENANT, secrets.token_hex(16)
            first, repeated = (
                client.record(action="in", actor={"id": actor}, tenant=name, idempotency_key=actor)
                for client in (log, restarted)
            )
            self.assertEqual(repeated.version, first.version)

            largest = b"\xfe" * 2**20
            log.add_bulk([Event(largest, tenant=name), Event("small", labels=[actor], tenant=name)])
            self.assertTrue(log.membership(largest, tenant=tenant).exists)

            found = log.quick_search(f"actor.id={actor}", tenant=tenant)
            self.assertEqual([event.version for event in found.events], [first.version])
            self.assertEqual(log.quick_search_stats(f"actor.id={actor}", tenant=tenant).count, 1)
            self.assertEqual(log.find_by_label(actor, tenant=tenant).count, 1)
            self.assertEqual(len(log.find_by_label("unknown:name", tenant=tenant).notes), 1)

        link = log.create_viewer_token(tenant="python-a").link
        self.assertTrue(link.startswith(f"{endpoint}/#token="))
        with self.assertRaises(QedError) as refused:
            log.quick_search(all_tenants=True)
        self.assertEqual(refused.exception.code, "tenant-required")
