import unittest
from base64 import urlsafe_b64encode

from qed_client.credentials import read_credential


class OidcTest(unittest.TestCase):
    def test_an_oidc_token_is_unbound(self) -> None:
        claims = urlsafe_b64encode(b'{"iss":"https://a.test","sub":"1","tenant":"x"}')
        token = f"eyJhbGci.{claims.decode().rstrip('=')}.c"
        self.assertEqual(read_credential(token, "acme"), (token, "acme"))
