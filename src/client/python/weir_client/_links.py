"""Signs links without asking the server."""

import base64
import hashlib
import hmac
import math
import re
import time

NAMED_TOKEN = re.compile(r"weir_([^_]+)_")


def can_sign(token: str) -> bool:
    return NAMED_TOKEN.match(token) is not None


def sign_link(token: str, name: str, seconds: float) -> str:
    """The value of the parameter `link`."""
    if not 1 <= seconds < math.inf:
        raise ValueError("a signed link must be valid for at least a second")
    found = NAMED_TOKEN.match(token)
    if not found:
        raise ValueError("only a token from `weir token create` can sign links")
    expiry = math.ceil(time.time() + seconds)
    key = hashlib.sha256(token.encode()).digest()
    signature = hmac.digest(key, f"weir link\n{expiry}\n{name}".encode(), "sha256")
    return f"{found[1]}_{expiry}_{base64.urlsafe_b64encode(signature).decode().rstrip('=')}"
