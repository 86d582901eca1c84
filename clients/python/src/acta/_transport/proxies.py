"""Chooses the proxy that the environment names for the server."""

import importlib.util
import ipaddress
import os
import re
from urllib.request import getproxies

import httpx


def find_proxy(server: httpx.URL) -> httpx.URL | str | None:
    """Return the proxy, or why it cannot be used. Raising would show its password among the frame's variables."""
    proxies = getproxies()
    kind = server.scheme if proxies.get(server.scheme) else "all"
    exceptions = proxies.get("no") or os.environ.get("NO_PROXY", "")
    if not (text := proxies.get(kind)) or _is_loopback(server.host):
        return None
    if any(_matches(entry, server) for entry in exceptions.lower().replace(",", " ").split()):
        return None
    advice = "or add the server to no_proxy"
    try:
        proxy = httpx.URL(text if "://" in text else f"http://{text}")
    except httpx.InvalidURL:
        proxy = httpx.URL()
    # An @ after the host ends a password with an unencoded delimiter.
    if not proxy.host or "@" in proxy.raw_path.decode() + proxy.fragment:
        return f"{kind}_proxy is not a valid URL; percent-encode its user and password, {advice}"
    if proxy.scheme in ("socks5", "socks5h"):
        return (
            proxy if importlib.util.find_spec("socksio") else f"{kind}_proxy needs httpx[socks]; install it, {advice}"
        )
    if proxy.scheme not in ("http", "https"):
        return f"{kind}_proxy must start with http://, https://, socks5:// or socks5h://; change it, {advice}"
    if ":" in server.host:  # httpcore leaves out the brackets.
        return f"{kind}_proxy cannot be asked for an IPv6 address; use a host name, {advice}"
    return proxy


def _is_loopback(host: str) -> bool:
    host = host.lower().rstrip(".")
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return host == "localhost" or host.endswith(".localhost")
    return (getattr(address, "ipv4_mapped", None) or address).is_loopback


def _matches(entry: str, server: httpx.URL) -> bool:
    """An entry is `*`, an address, a network or a domain. Beyond what curl reads, it may have a scheme and a port."""
    port = server.port or (443 if server.scheme == "https" else 80)
    entry = re.sub(rf"^({server.scheme}|all)://|/$", "", entry)
    if entry.count(":") == 1 or "]" in entry:
        entry = entry.removesuffix(f":{port}").strip("[]")
    try:
        return entry == "*" or ipaddress.ip_address(server.host) in ipaddress.ip_network(entry, strict=False)
    except ValueError:
        return f".{server.raw_host.decode().rstrip('.')}".endswith(f".{entry.lstrip('*').strip('.')}")
