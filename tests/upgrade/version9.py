"""Start timeouts, and imports that give way to writers: what is recorded of them, and what follows."""

from __future__ import annotations

from collections.abc import Iterator

from weir_kit import Failure, Node, run, wait_until

from exchanges import Probe
from nodes import Request, send
from story import ROOT, TEXT, Write, offset, post, put
from tokens import OPERATOR, login
from version7 import KEEP_ALIVE, SHORT_TIMEOUT, wait_for_timeout
from version8 import BEFORE, Import

STREAM = f"{ROOT}version-9"
# A stream that loses this start timeout is abandoned after a second.
LONG_START = {**SHORT_TIMEOUT, "Weir-Start-Timeout": "3600"}
SHORT_START = {**SHORT_TIMEOUT, "Weir-Start-Timeout": "2"}
# These still wait for their writers in the recordings. No test writes to the first two.
WAITING = ("starts/waiting", "starts/waiting-late")
TAKEN_UP = ("starts/taken-up", "starts/taken-up-late")
# These are abandoned in the recordings: one by a writer that never came, and two after their first writes.
ABANDONED = ("starts/missed", "starts/begun", "starts/begun-late")
FIRST_WRITE = b"begun"

# A writer ends the first of these, and the second is refused because its stream has sequence numbers.
STALLED = Import("completions/stalled", len(BEFORE))
SEQUENCED = Import("completions/sequenced", len(BEFORE))


def first_chapter() -> Iterator[Write]:
    """What is in the stores. `into_existing` continues it."""
    for name in ("waiting", "taken-up", "begun", "begun-late"):
        yield put(f"starts/{name}", LONG_START)
    yield post("starts/begun", TEXT, FIRST_WRITE)
    yield put("starts/missed", SHORT_START)
    yield put(STALLED.name, TEXT, BEFORE)
    yield put(SEQUENCED.name, TEXT)
    yield post(SEQUENCED.name, {**TEXT, "Stream-Seq": "a"}, BEFORE)


def into_existing(node: Node) -> Iterator[Write]:
    """Begins the import that stalls."""
    yield STALLED.first_part(node)


def second_chapter() -> Iterator[Write]:
    """What only the journal has after a crash. `end_second_chapter` continues it."""
    yield put("starts/waiting-late", LONG_START)
    yield put("starts/taken-up-late", LONG_START)
    yield post("starts/begun-late", KEEP_ALIVE)


def end_second_chapter(node: Node) -> None:
    """Adds two commands that the rules of version 8 would apply differently, and waits for the timeouts."""
    append = post(STALLED.name, TEXT, b"after the stalled import\n")
    wait_until(lambda: send(node.client, append.request).status == append.status, "the import to stall", poll_s=1)
    answer = send(node.client, SEQUENCED.first_part(node).request)
    if answer.status != 409:
        raise Failure(f"an import beside sequence numbers got {answer.status}: {answer.body!r}")
    for name in ABANDONED:
        wait_for_timeout(node, name)


def stored() -> Iterator[Probe]:
    """All streams."""
    for name in (*WAITING, *TAKEN_UP, *ABANDONED, STALLED.name, SEQUENCED.name):
        yield Request("HEAD", ROOT + name), None
        yield Request("GET", f"{ROOT}{name}?offset=-1"), None


def writes() -> Iterator[Probe]:
    """The first writes of writers that come in time or too late, and writes that no import may hold off."""
    for name in (*TAKEN_UP, *ABANDONED):
        yield post(name, TEXT, FIRST_WRITE).request, None
    yield put(WAITING[0], SHORT_TIMEOUT).request, None
    yield STALLED.part(1).request, None
    for each in (STALLED, SEQUENCED):
        yield post(each.name, TEXT, b"written on\n").request, None


def stored_still() -> Iterator[Probe]:
    """The same after writes. The long-polls end when the writer timeouts have taken the place of the start timeouts."""
    for name in TAKEN_UP:
        yield Request("GET", f"{ROOT}{name}?offset={offset(len(FIRST_WRITE))}&live=long-poll"), 204
    yield from stored()


def has_start_timeouts(node: Node) -> bool:
    """Whether the node's program has them. One that makes a recording may not."""
    return "--start-timeout" in run(node.program, ["stream", "create", "--help"]).stdout


def check_accepted(node: Node) -> None:
    """On data of version 8. It leaves nothing behind."""
    headers = {**TEXT, **login(OPERATOR), "Weir-Writer-Timeout": "60", "Weir-Start-Timeout": "600"}
    answer = send(node.client, Request("PUT", STREAM, headers))
    if answer.status != 201 or answer.headers.get("weir-start-timeout") != "600":
        raise Failure(f"a start timeout got {answer.status}: {answer.headers} {answer.body!r}")
    send(node.client, Request("DELETE", STREAM, login(OPERATOR)))
