"""Fills a cluster with finished replies, as an application leaves them: random names, a lifetime, and a producer each."""

import contextlib
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor

from weir_kit import Failure, wait_until

from reply_data import TOKEN_BYTES, TOKENS_PER_REPLY, TTL, Client, item, new_name, tokens

CONNECTIONS = 32
# Each share of the work has its own connection, and ends with one bulk request.
SHARE = 250
RETRY_PAUSE_S = 0.1


def lifetimes_for(payload_bytes: int) -> list[dict[str, str]]:
    """The argument of `store` for ordinary replies of this size in all."""
    return [TTL] * (payload_bytes // (TOKENS_PER_REPLY * TOKEN_BYTES))


def store(ports: Sequence[int], lifetimes: Sequence[dict[str, str]], token_count: int = TOKENS_PER_REPLY) -> list[str]:
    """Stores a reply for each of `lifetimes`, which are the headers that make it expire. Returns the names."""
    pool = ThreadPoolExecutor(CONNECTIONS)
    try:
        shares = [
            pool.submit(_store_share, ports[number % len(ports)], lifetimes[first : first + SHARE], token_count)
            for number, first in enumerate(range(0, len(lifetimes), SHARE))
        ]
        return [name for share in shares for name in share.result()]
    finally:
        pool.shutdown(cancel_futures=True)


def _store_share(port: int, lifetimes: Sequence[dict[str, str]], token_count: int) -> list[str]:
    """Creating a reply with all but its last token is far cheaper than appending them. The last one adds the producer."""
    with contextlib.closing(Client(port)) as client:
        names = [_create(client, lifetime, token_count - 1) for lifetime in lifetimes]
        _finish(client, names)
    return names


def _create(client: Client, lifetime: dict[str, str], token_count: int) -> str:
    name = new_name()
    body = tokens(token_count)
    wait_until(lambda: client.request("PUT", name, body, lifetime), f"{name} to be created", poll_s=RETRY_PAUSE_S)
    return name


def _finish(client: Client, names: Sequence[str]) -> None:
    left = {item(name, 0, 1, is_last=True) for name in names}

    def attempt() -> bool:
        items = list(left)
        for index, status in client.append(items):
            if status >= 300:
                raise Failure(f"{items[index]} got {status}")
            left.remove(items[index])
        return not left

    wait_until(attempt, "the replies to be closed", poll_s=RETRY_PAUSE_S)
