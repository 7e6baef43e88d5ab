"""QED_GATEWAY is a node, its vkey, an admin key, and a gateway that delivers to the node."""

import os
import time
import unittest

from qed_client import Client, GatewayClient, QedError


@unittest.skipUnless("QED_GATEWAY" in os.environ, "QED_GATEWAY is not set")
class GatewayTest(unittest.TestCase):
    def test_queues_a_standard_event(self) -> None:
        node, vkey, admin, gateway = os.environ["QED_GATEWAY"].split()
        with self.assertRaisesRegex(QedError, "not a gateway"):
            GatewayClient(node, api_key=admin).record(action="login", actor={"id": "u1"})
        client = GatewayClient(gateway, api_key=admin, tenant="python")
        self.assertEqual(client.record(action="login", actor={"id": "zoë"}).range, 7)
        log, deadline = Client(node, trust=vkey, api_key=admin), time.monotonic() + 30
        while not log.quick_search("actor.id=zoë salt:*", tenant="python").events:
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.05)
