import os
import socket
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import patch

from qed_client import QedError
from qed_client.proxy import proxy_for
from qed_client.transport import NodePool, get


class ProxyTest(unittest.TestCase):
    def test_exempts_loopback_and_no_proxy(self) -> None:
        env = {"HTTPS_PROXY": "p:3128", "no_proxy": ".a.test, 10.0.0.0/8,b.test:443,c.test:8"}
        direct = ["localhost", "127.0.0.2", "::1", "a.test", "x.a.test", "10.1.1.1", "b.test"]
        proxied = ["xa.test", "11.1.1.1", "c.test"]
        with patch.dict(os.environ, env, clear=True):
            self.assertEqual([h for h in direct + proxied if proxy_for("https", h, 443)], proxied)
            self.assertIsNone(proxy_for("http", "c.test", 80))

    def test_an_error_omits_the_password(self) -> None:
        with patch.dict(os.environ, {"HTTP_PROXY": "http://me:se/cret@p"}, clear=True):
            with self.assertRaisesRegex(QedError, "HTTP_PROXY is not") as caught:
                proxy_for("http", "a.test", 80)
        self.assertIsNone(caught.exception.__context__)

    def test_sends_requests_to_the_proxy_and_reports_its_refusal(self) -> None:
        for scheme, line in ("http", b"GET http://a.test:9/info "), ("https", b"CONNECT a.test:9 "):
            with socket.create_server(("127.0.0.1", 0)) as server, ThreadPoolExecutor() as threads:
                server.settimeout(10)
                address = f"127.0.0.1:{server.getsockname()[1]}"
                received = threads.submit(_refuse, server)
                with patch.dict(os.environ, {f"{scheme}_proxy": f"me:pw@{address}"}, clear=True):
                    pool = NodePool([f"{scheme}://a.test:9"], None, None)
                with self.assertRaisesRegex(QedError, f"through the proxy {address}: .*407"):
                    # A backoff beyond the deadline ends the call after one attempt.
                    with patch("random.uniform", return_value=1e9):
                        pool.call(get("/info"), time.monotonic() + 10)
                self.assertTrue(received.result().startswith(line))
                self.assertIn(b"Basic bWU6cHc=", received.result())


def _refuse(server: socket.socket) -> bytes:
    with server.accept()[0] as client, client.makefile("rb") as lines:
        head = b"".join(iter(lines.readline, b"\r\n"))
        client.sendall(b"HTTP/1.1 407 No\r\ncontent-length: 0\r\nconnection: close\r\n\r\n")
        return head
