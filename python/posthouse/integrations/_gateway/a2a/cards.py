"""Rewrites an agent's card for the gateway's clients."""

from __future__ import annotations

import ipaddress
import urllib.parse

from a2a import types

from ..._a2a_bridge.wire import Message
from ...a2a_skill import BINDINGS
from ..access.options import AccessOptions

REST_PATH = "/rest"
OLDER_VERSION = "0.3"
_PRIVATE_SUFFIXES = (".internal", ".local", ".localhost", ".svc")


def publish(card: Message, url: str, version: str, access: AccessOptions) -> None:
    """Gives the card this URL and the gateway's security scheme, unless its owner has signed it for this URL."""
    urls = {"JSONRPC": url, "HTTP+JSON": url + REST_PATH}
    listed = {one.url for one in card.supported_interfaces if one.protocol_binding not in BINDINGS}
    has_version = any(one.protocol_version.startswith(version) for one in card.supported_interfaces)
    if card.signatures and has_version and listed and listed <= set(urls.values()):
        return
    own_hosts = {_host(one) for one in listed} - {_host(url)}
    links = {"documentation_url": card.documentation_url, "icon_url": card.icon_url, "provider": card.provider.url}
    for field, link in links.items():
        if link and not link.startswith("data:") and (_host(link) in own_hosts or _is_private(_host(link))):
            card.ClearField(field)
    for field in ("signatures", "supported_interfaces", "security_schemes", "security_requirements"):
        card.ClearField(field)
    for skill in card.skills:
        skill.ClearField("security_requirements")
    for binding, endpoint in urls.items():
        card.supported_interfaces.add(url=endpoint, protocol_binding=binding, protocol_version=version)
    if access.issuer:
        discovery = access.issuer.rstrip("/") + "/.well-known/openid-configuration"
        card.security_schemes["oidc"].open_id_connect_security_scheme.open_id_connect_url = discovery
        card.security_requirements.add(schemes={"oidc": types.StringList(list=access.scopes)})
    if access.requires_token:
        card.security_schemes["bearer"].http_auth_security_scheme.scheme = "Bearer"
        card.security_requirements.add(schemes={"bearer": types.StringList()})


def _host(url: str) -> str:
    try:
        # The address of a gRPC interface has no scheme.
        return urllib.parse.urlsplit(url if "//" in url else "//" + url).hostname or ""
    except ValueError:
        return ""


def _is_private(host: str) -> bool:
    try:
        return not ipaddress.ip_address(host).is_global
    except ValueError:
        return "." not in host or host.endswith(_PRIVATE_SUFFIXES)
