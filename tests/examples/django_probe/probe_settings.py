"""The recipe's settings, with what many projects add: compression, a middleware that is not async, and transactions."""

import os

from project.settings import *
from project.settings import DATABASES

MIDDLEWARE = ["django.middleware.gzip.GZipMiddleware", "probe.traced"]
DATABASES["default"]["ATOMIC_REQUESTS"] = os.environ["VIEWS"] == "blocking"
