"""Validation of label queries."""

import unittest

from qed_client import QedError
from qed_client.query import clauses_of


class QueryTest(unittest.TestCase):
    def test_unknown_system_label(self) -> None:
        self.assertRaisesRegex(QedError, "unknown system label", clauses_of, "qed:erasures")
