"""QED_PLANS is the public address of a log whose default lifetime is 90 days, its vkey, and an
application's API key. QED_PLANS_ADMIN is its private address, with the scope admin. The default
has a log-wide hold, a minimum age, and an extension that ends in 90 days.
"""

import json
import os
import unittest
from collections.abc import Callable
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from typing import Any

from qed_client import Client, IncompleteError, QedError, RetentionPolicy

from .test_live import Response, Send, connect, intercept, new_name

DAY = 86_400


def open_log(name: str = "QED_PLANS", **options: Any) -> Client:
    endpoint, vkey, key = os.environ[name].split()
    return connect(endpoints=endpoint, trust=vkey, api_key=key, **options)


def plan_proxy(handle: Callable[[Send], Response]) -> Client:
    """Passes each change of a plan to `handle`, whose argument forwards it with members added."""

    def change(send: Send) -> Send:
        def respond(method: str, path: str, body: bytes, *rest: Any) -> Response:
            def forward(**added: object) -> Response:
                return send(method, path, json.dumps(json.loads(body) | added).encode(), *rest)

            is_plan = path.startswith("/retention")
            return handle(forward) if is_plan else send(method, path, body, *rest)

        return respond

    return open_log("QED_PLANS_ADMIN", change=change, allow_incomplete=True)


@unittest.skipUnless("QED_PLANS" in os.environ, "QED_PLANS is not set")
class RetentionTest(unittest.TestCase):
    @contextmanager
    def raises(self, code: str) -> Any:
        with self.assertRaises(QedError) as caught:
            yield caught
        self.assertEqual(caught.exception.code, code, caught.exception)

    def test_plan_is_set_by_an_application(self) -> None:
        log, tenant = open_log(), new_name()
        log.add("signed up", tenant=tenant)
        raised = log.set_retention(tenant=tenant, lifetime=365 * DAY)
        self.assertEqual((raised.policy.lifetime, raised.verdict.status), (365 * DAY, "verified"))
        self.assertGreater(raised.policy.keep_until, datetime.now(UTC) + timedelta(days=364))
        [added] = log.list(tenant=tenant, from_=log.add("upgraded", tenant=tenant).version)
        self.assertEqual(added.expires_at - added.time, timedelta(days=365))

        lowered = open_log(tenant=tenant).set_retention(lifetime=90 * DAY)
        self.assertEqual(lowered.policy, RetentionPolicy(90 * DAY, raised.policy.keep_until))
        log.set_retention(tenant=new_name(), lifetime=180 * DAY)

    def test_plan_is_refused(self) -> None:
        log, tenant = open_log(), new_name()
        for lifetime in 0, DAY, 365 * DAY * 1000:
            with self.raises("forbidden"):
                log.set_retention(tenant=tenant, lifetime=lifetime)
        for lifetime in -DAY, 0.0001, float("nan"), False, "365d":
            with self.raises("bad-request"):
                log.set_retention(tenant=tenant, lifetime=lifetime)
        with self.raises("bad-request"):
            log.set_retention(lifetime=365 * DAY)

        with self.raises("rate-limited") as caught:
            for _ in range(20):
                log.set_retention(tenant=tenant, lifetime=365 * DAY)
        self.assertGreater(caught.exception.retry_after, 0)

    def test_plan_of_a_new_tenant_drops_the_default_extension(self) -> None:
        open_log("QED_PLANS_ADMIN").set_retention(tenant=new_name(), lifetime=30 * DAY)

    def test_plan_that_keeps_events_forever(self) -> None:
        log = open_log("QED_PLANS_ADMIN", tenant=new_name())
        log.add("signed up")
        self.assertEqual(log.set_retention(lifetime=0).policy.keep_until.year, 9999)

    def test_plan_that_a_proxy_alters(self) -> None:
        log = open_log("QED_PLANS_ADMIN")
        for added in (
            {"lifetimeMs": 400 * DAY * 1000},
            {"hold": True},
            {"minimumAgeMs": 1},
            {"tenant": "other"},
            {"confirmDeletion": True},
        ):
            with self.subTest(added):
                tenant, lifetime = new_name(), 365 * DAY
                log.add("signed up", tenant=tenant)
                log.set_retention(tenant=tenant, lifetime=lifetime)
                if "confirmDeletion" in added:
                    lifetime = 90 * DAY
                    with self.raises("confirmation-required"):
                        log.set_retention(tenant=tenant, lifetime=lifetime)
                altering = plan_proxy(lambda forward, added=added: forward(**added))
                with self.raises("result-incomplete") as caught:
                    altering.set_retention(tenant=tenant, lifetime=lifetime)
                self.assertIsInstance(caught.exception, IncompleteError)
                self.assertIn("may be in effect", caught.exception.hint)

    def test_plan_that_a_proxy_repeats(self) -> None:
        repeating = plan_proxy(lambda forward: (forward(), forward())[0])
        repeating.set_retention(tenant=new_name(), lifetime=365 * DAY)
        holding = plan_proxy(lambda forward: (forward(), forward(hold=True))[0])
        with self.raises("result-incomplete"):
            holding.set_retention(tenant=new_name(), lifetime=365 * DAY)

    def test_plan_that_a_proxy_drops(self) -> None:
        tenant = new_name()
        earlier = open_log().set_retention(tenant=tenant, lifetime=365 * DAY)
        for response, code in (
            ({"version": earlier.version}, "result-incomplete"),
            ({"version": 0}, "result-incomplete"),
            ({}, "server-failed"),
        ):
            dropping = intercept(open_log(), "/retention", json.dumps(response))
            with self.raises(code):
                dropping.set_retention(tenant=tenant, lifetime=365 * DAY)

    def test_plan_is_not_sent_again_after_a_lost_response(self) -> None:
        sent = []

        def lose(forward: Send) -> Response:
            sent.append(forward())
            raise ConnectionResetError

        with self.raises("outcome-unknown"):
            plan_proxy(lose).set_retention(tenant=new_name(), lifetime=365 * DAY)
        self.assertEqual(len(sent), 1)
