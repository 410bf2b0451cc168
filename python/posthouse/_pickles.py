"""Keeps released pickles readable. A pickle names the private module in which its class was defined."""

import sys

from ._agent import connection, credential, issuer, requests
from ._calls import request_check
from ._channels import members, message, outbox

for _module in (connection, credential, issuer, members, message, outbox, request_check, requests):
    sys.modules[f"{__package__}._{_module.__name__.rpartition('.')[2]}"] = _module
