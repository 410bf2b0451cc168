"""Rewrites an agent's card for the gateway's clients.

The card is at ``/a2a/{tenant}/{skill}/.well-known/agent-card.json``, and that for 0.3 below
``/a2a/{tenant}/{skill}/v0.3``. It has an ``ETag``, and a client may cache it for 60 s. An ordinary skill's card
comes from the catalogue, and a bridged agent's from a running worker.

The gateway puts its own interfaces and security schemes in place of the agent's. It drops the documentation's URL,
the icon and the provider if they name a private address or the agent's own host. Descriptions and the parameters of
extensions pass unchanged.

These changes would void a signature, so the gateway drops it. To serve a signed card, write the gateway's URLs and
security scheme into it before you sign it. Such a card passes unchanged, unless it promises push notifications that
its worker refuses."""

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
