"""Vectors of an independent implementation.

Their entries have another layout, so only hyper tree paths and consistency proofs apply.
QED_VECTORS names the file, and defaults to the repository's.
"""

import json
import os
import re
import unittest
from pathlib import Path

from qed_client.trees import EMPTY, Leaf, consistency_roots, is_absent, is_present

OWN_VECTORS = Path(__file__).resolve().parents[3] / "testutils/vectors/trees.json"
HYPER_CASE = re.compile("^holds|^hyper|^version|absent|leaf|exist")
unhex = bytes.fromhex


class IndependentTest(unittest.TestCase):
    def setUp(self) -> None:
        self.vectors = json.loads(Path(os.environ.get("QED_VECTORS") or OWN_VECTORS).read_bytes())

    def test_hyper_tree(self) -> None:
        cases = [case for case in self.vectors["membership"] if HYPER_CASE.search(case["why"])]
        self.assertEqual({case["holds"] for case in cases}, {True, False})
        for case in cases:
            key, root = unhex(case["eventDigest"]), unhex(case["snapshot"]["hyperDigest"])
            proof, leaf = case["proof"], case["proof"]["hyper"]["leaf"]
            path = [unhex(one) if one else EMPTY for one in proof["hyper"]["path"]]
            if proof["exists"]:
                holds = is_present(Leaf(key, proof["version"]), path, root)
            else:
                other = leaf and Leaf(unhex(leaf["eventDigest"]), leaf["version"])
                holds = is_absent(key, path, other, root)
            self.assertEqual(holds, case["holds"], case["why"])

    def test_consistency(self) -> None:
        self.assertTrue(self.vectors["consistency"])
        for case in self.vectors["consistency"]:
            start, end = unhex(case["startDigest"]), unhex(case["endDigest"])
            hashes = [unhex(one) for one in case["hashes"]]
            roots = consistency_roots(case["start"] + 1, start, case["end"] + 1, hashes)
            self.assertEqual(roots, (start, end))
