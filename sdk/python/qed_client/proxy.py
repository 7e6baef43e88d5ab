"""Selects the forward proxy for an endpoint from HTTPS_PROXY, HTTP_PROXY and NO_PROXY."""

from base64 import b64encode
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from ipaddress import ip_address, ip_network
from urllib.parse import unquote, urlsplit
from urllib.request import getproxies_environment

from .errors import QedError

# For a proxy, these would mean its own host.
_NEVER_PROXIED = "localhost,127.0.0.0/8,::1,0.0.0.0,::,169.254.0.0/16,fe80::/10"


@dataclass(frozen=True, slots=True)
class Proxy:
    host: str
    port: int
    headers: Mapping[str, str] = field(repr=False)


def proxy_for(scheme: str, host: str, port: int) -> Proxy | None:
    """Returns None for a direct connection."""
    settings = getproxies_environment()
    exceptions = f"{_NEVER_PROXIED},{settings.get('no', '')}".lower().replace(",", " ").split()
    value = settings.get(scheme)
    if not value or any(_matches(one, host.rstrip("."), port) for one in exceptions):
        return None
    # The error omits the value and the cause, which may contain a password.
    with suppress(ValueError):
        url = urlsplit(value if "://" in value else f"http://{value}")
        has_extras = url.path.strip("/") or url.query or url.fragment
        if url.scheme == "http" and url.hostname and not has_extras:
            login = b64encode(unquote(f"{url.username}:{url.password or ''}").encode()).decode()
            headers = {"proxy-authorization": f"Basic {login}"} if url.username else {}
            return Proxy(url.hostname, url.port or 80, headers)
    raise QedError("bad-request", f"{scheme.upper()}_PROXY is not the http:// URL of a proxy")


def _matches(exception: str, host: str, port: int) -> bool:
    """An exception is `*`, a CIDR block, or an address or domain with an optional port."""
    name = exception.removesuffix(f":{port}").strip("[]")
    if name == "*":
        return True
    try:
        address = ip_address(host)
    except ValueError:
        return f".{host}".endswith(f".{name.strip('*.')}")
    with suppress(ValueError):
        return address in ip_network(name, strict=False)
    return False
