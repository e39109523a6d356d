"""The queue, and its one job. Calling `answer` queues the job, and a worker runs it."""

import logging
from pathlib import Path

from graph import run_agent
from huey import SqliteHuey
from sessions import load_turns, reply_name, save_ended_reply, weir
from weir_client import WeirError

logger = logging.getLogger(__name__)
queue = SqliteHuey(filename=str(Path(__file__).with_name("queue.db")), results=False)


# The retries help if Weir cannot be reached at first. None of them runs the agent a second time.
@queue.task(retries=3, retry_delay=5)
def answer(session: str, turn: str) -> None:
    turns = load_turns(session)
    # The agent answers the last turn, so a late attempt at an earlier one has nothing to do.
    if turns[-1].id != turn or turns[-1].state:
        return
    try:
        weir.replies.write(reply_name(session, turn), lambda: run_agent(turns))
    except WeirError as error:
        if error.type not in ("stream-exists", "stream-not-found"):
            raise
        logger.warning("Another attempt has begun the reply of turn %s, or the reply has expired.", turn)
    finally:
        save_ended_reply(session)
