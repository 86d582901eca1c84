"""Finds the proxy that the environment names for the server. urllib3 leaves that to its caller."""

import importlib.util
import ipaddress
import os
import re
from typing import Any
from urllib.request import getproxies

import urllib3

from .trust import Trust
from .urls import SecretUrl, loopback_ips


def find_proxy(server: SecretUrl) -> SecretUrl | str | None:
    """Return the proxy, or why it cannot be used. Raising would show its password among the frame's variables."""
    proxies = getproxies()
    kind = server.scheme if server.scheme and proxies.get(server.scheme) else "all"
    exceptions = proxies.get("no") or os.environ.get("NO_PROXY", "")
    host = server.bare_host.rstrip(".")
    if not (text := proxies.get(kind)) or loopback_ips(host) or host.endswith(".localhost"):
        return None
    if any(_matches(entry, server) for entry in exceptions.lower().replace(",", " ").split()):
        return None
    advice = "or add the server to no_proxy"
    proxy = SecretUrl.parse(text if "://" in text else f"http://{text}")
    # An @ after the host ends a password with an unencoded delimiter.
    if not proxy.host or "@" in f"{proxy.request_uri}{proxy.fragment}":
        return f"{kind}_proxy is not a valid URL; percent-encode its user and password, {advice}"
    if proxy.scheme in ("socks5", "socks5h"):
        has_socks = importlib.util.find_spec("socks")
        return proxy if has_socks else f"{kind}_proxy needs urllib3[socks]; install it, {advice}"
    if proxy.scheme not in ("http", "https"):
        return f"{kind}_proxy must start with http://, https://, socks5:// or socks5h://; change it, {advice}"
    return proxy


def manager_for(proxy: SecretUrl | None, trust: Trust | None, **options: Any) -> urllib3.PoolManager:
    """`trust` is for an HTTPS proxy itself."""
    if not proxy:
        return urllib3.PoolManager(**options)
    if proxy.scheme in ("socks5", "socks5h"):
        from urllib3.contrib.socks import SOCKSProxyManager

        # Under either scheme the proxy looks up the name, which this machine may be unable to do.
        return SOCKSProxyManager(proxy._replace(scheme="socks5h").url, **options)
    headers = {"Proxy-Authorization": proxy.basic_credentials} if proxy.auth else None
    context = trust.current() if trust else None
    address = f"{proxy.scheme}://{proxy.netloc}"
    return urllib3.ProxyManager(address, proxy_headers=headers, proxy_ssl_context=context, **options)


def _matches(entry: str, server: SecretUrl) -> bool:
    """An entry is `*`, an address, a network or a domain. The standard library knows no networks."""
    entry = re.sub(rf"^({server.scheme}|all)://|/$", "", entry)
    if entry.count(":") == 1 or "]" in entry:
        entry = entry.removesuffix(f":{server.known_port}").strip("[]")
    try:
        return entry == "*" or ipaddress.ip_address(server.bare_host) in ipaddress.ip_network(entry, strict=False)
    except ValueError:
        return f".{server.bare_host.rstrip('.')}".endswith(f".{entry.lstrip('*').strip('.')}")
