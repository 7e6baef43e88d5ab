"""QED_FIELDS has a node, its vkey and the cases of testutils/fixtures/field-queries.ts."""

import json
import os
import unittest
from datetime import date, datetime

from qed_client import Client, IncompleteError, QedError, date_labels
from qed_client.query import clauses_of


class FieldsTest(unittest.TestCase):
    def test_invalid_dates(self) -> None:
        for first in datetime(2023, 1, 1), date(2025, 1, 1), date(1900, 1, 1):
            self.assertRaises(QedError, date_labels, "d", first, date(2024, 1, 1))

    def test_unknown_system_label(self) -> None:
        self.assertRaisesRegex(QedError, "unknown system label", clauses_of, "qed:erasures")

    @unittest.skipUnless("QED_FIELDS" in os.environ, "QED_FIELDS is not set")
    def test_fields(self) -> None:
        url, vkey, text = os.environ["QED_FIELDS"].split(" ", 2)
        cases = json.loads(text)
        for case in cases["queries"]:
            client, gap = Client(url, vkey=vkey, api_key=case["key"]), ""
            labels = case["labels"] + [
                date_labels(one["rule"], *map(date.fromisoformat, (one["first"], one["last"])))
                for one in case["dates"]
            ]
            try:
                found = client.find(labels, first=case["first"], last=case["last"])
            except IncompleteError as error:
                self.assertEqual(error.code, "field-incomplete")
                found, gap = error.result, error.message
            self.assertRegex(gap, case["gap"] or "^$", case)
            counts = found.count, found.coverage.unparsed, found.coverage.unindexed
            self.assertEqual(counts, (case["count"], case["unparsed"], case["unindexed"]), case)
            self.assertEqual(found.labels_missing, case["labelsMissing"], case)
        for case in cases["dates"]:
            first, last = date.fromisoformat(case["first"]), date.fromisoformat(case["last"])
            self.assertEqual(date_labels("d", first, last), case["labels"])
