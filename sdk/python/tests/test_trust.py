"""The trust file. QED_RECOVERED has the log of testutils/e2e/harness/recovered-log.ts."""

import json
import os
import unittest
from collections.abc import Callable
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from unittest.mock import patch

from qed_client import Client, IncompleteError, QedError, SignedSnapshot, Verifier
from qed_client.transport import Node
from qed_client.trust import read_trust

ROOT = Path(__file__).resolve().parents[3]
VECTORS = json.loads((ROOT / "testutils/vectors/trust.json").read_bytes())
LOG = json.loads(os.environ.get("QED_RECOVERED", "{}"))


def code_of(call: Callable[..., object], *args: object, **options: object) -> str | None:
    try:
        call(*args, **options)
    except QedError as error:
        return error.code
    return None


def saved_snapshot(head: object) -> str:
    line = {"format": "qed-proof/v3", "kind": "snapshot", "vkey": None, "request": {}, "head": head}
    return json.dumps(line) + "\n"


class TrustVectorsTest(unittest.TestCase):
    def test_parse(self) -> None:
        for case in VECTORS["parse"]:
            self.assertEqual(code_of(read_trust, case["trust"]), case.get("code"), case["why"])
            if case["holds"]:
                keys = read_trust(case["trust"]).keys
                self.assertEqual([key.vkey for key in keys], case["vkeys"])

    def test_requires_trust(self) -> None:
        for missing in "", None:
            self.assertEqual(code_of(Verifier, trust=missing), "vkey-unknown")

    def test_explains_that_trust_is_not_a_path(self) -> None:
        paths: list[Any] = ["trust.txt", "/etc/qed/trust", r"C:\My logs\trust", Path("trust")]
        for path in paths:
            with self.assertRaisesRegex(QedError, "looks like a path.*option-malformed.*read_text"):
                Verifier(trust=path)

    def test_saved(self) -> None:
        for case in VECTORS["saved"]:
            verifier, proof = Verifier(trust=case["trust"]), saved_snapshot(case["signedSnapshot"])
            self.assertEqual(code_of(verifier.snapshot, proof), case.get("code"), case["why"])

    def test_saved_proofs(self) -> None:
        for case in json.loads((ROOT / "testutils/vectors/saved.json").read_bytes())["cases"]:
            verifier, proof = Verifier(trust=case["trust"]), case["file"]
            kind = json.loads(proof.splitlines()[0])["kind"]
            if kind == "incremental":
                code = code_of(verifier.incremental, proof)
            elif kind == "receipt":
                code = code_of(verifier.receipt, proof, ["a", "b"])
            else:
                code = code_of(verifier.membership, proof, "b")
            with self.subTest(case["why"]):
                self.assertEqual(code, case.get("code"))

    def test_live(self) -> None:
        for case in VECTORS["live"]:
            with self.subTest(case["why"]), TemporaryDirectory() as folder, patch("time.sleep"):
                self.check_live(case, Path(folder))

    def check_live(self, case: dict[str, Any], folder: Path) -> None:
        def send(_: Node, method: str, path: str, body: bytes, *rest: object) -> object:
            proofs = {proof["start"]: proof for proof in case["incrementals"]}
            response = case["live"] if method == "GET" else proofs[json.loads(body)["start"]]
            return 200, {}, json.dumps(response).encode()

        def request() -> None:
            Client("http://log", trust=case["trust"], head_file=folder / "head").snapshot()

        def heads(pattern: str) -> list[object]:
            return [json.loads(file.read_text())["head"] for file in folder.glob(pattern)]

        if case["stored"]:
            (folder / "head").write_text(saved_snapshot(case["stored"]))
        code, before = case.get("code"), heads("head")
        has_moved = code in (None, "history-lost")
        with patch.object(Node, "send", send):
            self.assertEqual(code_of(request), code)
            self.assertEqual(heads("head"), [case["live"]] if has_moved else before)
            self.assertEqual(code_of(request), None if has_moved else code)
        self.assertEqual(heads("head.lost-*"), before if code == "history-lost" else [])


@unittest.skipUnless(LOG, "QED_RECOVERED is not set")
class RecoveredTest(unittest.TestCase):
    def setUp(self) -> None:
        self.enterContext(patch("time.sleep"))

    def connect(self, trust: str, head: str) -> Client:
        return Client(LOG["url"], trust=trust, head=SignedSnapshot.from_json(LOG[head]))

    def assert_not_logged(self, client: Client, code: str) -> None:
        self.assertEqual(code_of(client.add, self.id()), code)
        for log in LOG, LOG["old"]:
            self.assertFalse(Client(log["url"], trust=log["vkey"]).membership(self.id()).exists)

    def test_a_surviving_head_continues(self) -> None:
        client = self.connect(LOG["trust"], "keptHead")
        self.assertEqual(client.snapshot(0).snapshot.version, 0)
        self.assertGreaterEqual(client.add("after").version, LOG["cut"])
        self.assertTrue(client.membership("kept").exists)

    def test_reports_a_lost_head_once(self) -> None:
        client = self.connect(LOG["trust"], "lostHead")
        self.assert_not_logged(client, "history-lost")
        client.add("after")

    def test_another_origin_logs_nothing(self) -> None:
        old = LOG["old"]
        stale = Client(LOG["url"], trust=old["vkey"])
        self.assert_not_logged(stale, "trust-outdated")
        self.assertRaises(IncompleteError, stale.add, "rejected")
        self.assert_not_logged(Client(old["url"], trust=LOG["trust"]), "trust-outdated")

    def test_fails_over_from_a_node_of_the_old_origin(self) -> None:
        endpoints = LOG["old"]["url"], LOG["url"]
        Client(endpoints, trust=LOG["trust"]).add("after")
        self.assertFalse(Client(endpoints, trust=LOG["trust"]).membership("lost").exists)

    def test_a_writer_moves_to_the_standby_key(self) -> None:
        trust = f"log {LOG['old']['vkey']}\nnext {LOG['vkey']}\nquorum none\n"
        self.assert_not_logged(self.connect(trust, "lostHead"), "trust-outdated")
        self.connect(trust, "keptHead").add("after")

    def test_a_viewer_token_follows_the_standby_key(self) -> None:
        trust = f"log {LOG['old']['vkey']}\nnext {LOG['vkey']}\nquorum none\n"
        # This log has no API keys, so it refuses the token once the origin is right.
        for head, code in ("lostHead", "trust-outdated"), ("keptHead", "unauthorized"):
            self.assertEqual(code_of(self.connect(trust, head).create_viewer_token), code)

    def test_saved_proofs(self) -> None:
        past, revoked = Verifier(trust=LOG["trust"]), Verifier(trust=LOG["revoked"])
        self.assertTrue(past.membership(LOG["kept"], "kept").exists)
        self.assertEqual(code_of(past.membership, LOG["lost"], "lost"), "history-lost")
        self.assertEqual(code_of(revoked.membership, LOG["kept"], "kept"), "key-revoked")
        self.assertTrue(revoked.membership(LOG["refreshed"], "kept").exists)
        anchor = json.loads(LOG["refreshed"].splitlines()[-1]) | {"consistency": ["00" * 32]}
        forged = f"{LOG['kept']}{json.dumps(anchor)}\n"
        self.assertEqual(code_of(revoked.membership, forged, "kept"), "consistency-mismatch")
        dated = Verifier(trust=LOG["revoked"], max_age=10**9)
        self.assertEqual(code_of(dated.membership, LOG["refreshed"], "kept"), "head-stale")
