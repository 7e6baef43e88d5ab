"""Every public class and method has a docstring, and the common methods an example that works."""

import ast
import doctest
import inspect
import unittest

import qed_client
from qed_client import Client

from .test_live import TENANTS, new_name

COMMON = [
    Client.record,
    Client.add,
    Client.add_bulk,
    Client.list,
    Client.quick_search,
    Client.find_by_label,
    Client.membership,
    Client.incremental,
    Client.create_viewer_token,
    Client.set_retention,
]


class DocsTest(unittest.TestCase):
    def test_docstrings(self) -> None:
        missing = []
        for name in qed_client.__all__:
            value = getattr(qed_client, name)
            if not inspect.isclass(value) and not inspect.isfunction(value):
                continue
            # The source is parsed, because dataclasses and named tuples generate a docstring.
            [definition] = ast.parse(inspect.getsource(value)).body
            for node in definition, *ast.iter_child_nodes(definition):
                if isinstance(node, ast.ClassDef | ast.FunctionDef):
                    if not node.name.startswith("_") and not ast.get_docstring(node):
                        missing.append((name, node.name))
        self.assertEqual(missing, [])

    @unittest.skipUnless(TENANTS, "QED_TENANTS is not set")
    def test_examples(self) -> None:
        endpoint, vkey, api_key = (TENANTS or "").split(" ")
        for method in COMMON:
            with self.subTest(method.__name__):
                log = Client(endpoint, trust=vkey, api_key=api_key, tenant=new_name(), timeout=120)
                [example] = doctest.DocTestFinder().find(method, globs={"log": log})
                failed, attempted = doctest.DocTestRunner(verbose=False).run(example)
                self.assertEqual(failed, 0)
                self.assertGreater(attempted, 0)
