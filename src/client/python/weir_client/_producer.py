"""The id and the epoch under which Weir recognizes a repeated write, and refuses a fenced one."""

import contextlib
import hashlib
import secrets
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Protocol, TypedDict, TypeVar, cast
from urllib.parse import quote

import httpx

from ._connection import Fields
from ._errors import WeirError

MAX_ID_BYTES = 256
MAX_EPOCH = 2**53 - 1


class Fence(Protocol):
    """Excludes the writes with the same `name` and a lower epoch."""

    @property
    def name(self) -> str: ...

    def next_epoch(self) -> int:
        """Returns a greater epoch each time. It is called once for each writer and each append."""


class FenceOptions(TypedDict, total=False):
    fence: str | Fence
    """
    Writes to a stream with the same fence, such as a job's id, never interleave. Once one is stored, earlier ones fail with
    `producer-fenced`.
    """
    epoch: int
    """
    Says in place of the clock which is earlier, if `fence` is a string. It may be the number of a job's attempt, and can be
    used only once.
    """


Options = TypeVar("Options", bound=FenceOptions)


@dataclass(frozen=True, slots=True)
class LeasedFence:
    """A fence whose epochs Weir has given to nobody else. It belongs to one incarnation of the leased stream."""

    name: str
    draw: Callable[[], int]
    stream: str
    incarnation: str | None

    def next_epoch(self) -> int:
        return self.draw()


@dataclass(frozen=True, slots=True)
class Identity:
    id: str
    epoch: int = 0
    is_fenced: bool = False
    # Whether the application has chosen the epoch, so that another write may have had it.
    may_be_reused: bool = False

    def headers(self, sequence: int) -> Fields:
        return {"producer-id": self.id, "producer-epoch": str(self.epoch), "producer-seq": str(sequence)}

    def require_unused_epoch(self, stream: str, has_body: bool, status: int, headers: Mapping[str, str]) -> None:
        """
        Checks the response to the first write. Weir takes that for a duplicate if another write has had the epoch, but also if
        the client or a proxy has repeated it. Nothing tells these apart, unless the other has written again.
        """
        is_duplicate = status == httpx.codes.NO_CONTENT if has_body else "stream-closed" not in headers
        if self.may_be_reused and is_duplicate:
            raise WeirError(
                f"{stream} already has a write with this fence and the epoch {self.epoch}",
                "producer-fenced",
                httpx.Response(int(httpx.codes.FORBIDDEN), headers=headers),
                is_outcome_unknown=has_body and headers.get("producer-seq") == "0",
            )


def bound_to_lease(name: str, options: Options) -> Options:
    """Keeps a handler's write from reaching a stream that has replaced its own."""
    fence = options.get("fence")
    if isinstance(fence, LeasedFence) and fence.stream == name and fence.incarnation:
        return cast(Options, {"incarnation": fence.incarnation, **options})
    return options


def identity_of(options: FenceOptions, key: str | None = None) -> Identity:
    fence, epoch = options.get("fence"), options.get("epoch")
    if key is not None and fence is not None:
        raise TypeError("give either key or fence, as a write has only one producer")
    if epoch is not None and not isinstance(fence, str):
        raise TypeError("epoch needs a fence that is a string")
    if key is not None:
        return Identity(id_of("key:", checked_text("key", key)))
    if fence is None:
        return Identity(secrets.token_hex(16))
    name = fence if isinstance(fence, str) else getattr(fence, "name", fence)
    id = id_of("", checked_text("the fence's name", name))
    if not isinstance(fence, str):
        return Identity(id, checked_epoch(fence.next_epoch()), True, not isinstance(fence, LeasedFence))
    return Identity(id, epoch_of_clock(), True) if epoch is None else Identity(id, checked_epoch(epoch), True, True)


def checked_text(what: str, text: object) -> str:
    """An empty text is most likely a missing value, which all writes would then share."""
    if not isinstance(text, str):
        raise TypeError(f"{what} must be a string, not {type(text).__name__}")
    if not text:
        raise ValueError(f"{what} must not be empty")
    return text


def checked_epoch(epoch: object) -> int:
    if isinstance(epoch, bool) or not isinstance(epoch, int) or not 0 <= epoch <= MAX_EPOCH:
        raise ValueError("an epoch must be an integer from 0 to 2 ** 53 - 1")
    return epoch


def id_of(prefix: str, text: str) -> str:
    """Percent-encoding leaves no colon, so no text has the id of a key or of a digest. TypeScript's package has the same ids."""
    # Unlike UTF-8, UTF-16 keeps half of a surrogate pair.
    units = text.encode("utf-16-be", "surrogatepass")
    with contextlib.suppress(UnicodeDecodeError):
        plain = prefix + quote(units.decode("utf-16-be"), safe="!'()*")
        if len(plain) <= MAX_ID_BYTES:
            return plain
    return f"{prefix}sha256:{hashlib.sha256(units).hexdigest()}"


def epoch_of_clock() -> int:
    """Its random part keeps two writers of the same millisecond apart."""
    return time.time_ns() // 1_000_000 * 1000 + secrets.randbelow(1000)
