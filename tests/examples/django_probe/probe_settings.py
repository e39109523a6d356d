"""The recipe's settings, with a middleware that is not async, as most projects have one."""

from project.settings import *

MIDDLEWARE = ["probe.traced"]
