"""The workers take the URLs of the nodes from their arguments, and their token from a file."""

import os
import ssl
import sys
from pathlib import Path

from weir_client import Weir

LEASE_SECONDS = float(os.environ.get("LEASE_SECONDS", "10"))

token_file = os.environ.get("WEIR_TOKEN_FILE")
weir = Weir(
    sys.argv[1:] or "http://127.0.0.1:4437",
    token=Path(token_file).read_text("utf-8-sig") if token_file else None,
    ssl_context=ssl.create_default_context(cafile=os.environ.get("WEIR_CA")),
)
