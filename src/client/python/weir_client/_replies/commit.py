"""Lets the threads of a reply wait for the Django transaction in which it has begun."""

import weakref

from .._django import open_transaction
from .._runner import Runner

# The request may itself be waiting for the reply.
COMMIT_SECONDS = 10


class Commit:
    """That of the calling thread's transaction. Without one, nobody waits."""

    def __init__(self, runner: Runner) -> None:
        self._has_ended = runner.threads.new_event()
        self._is_rolled_back = False
        transaction = open_transaction()
        if not transaction:
            self._has_ended.set()
            return

        def on_commit() -> None:
            self._has_ended.set()

        transaction.on_commit(on_commit)
        # Django tells nobody of a rollback, but drops the hooks.
        weakref.finalize(on_commit, self._on_hook_dropped)

    def wait(self) -> None:
        """Returns when the transaction has ended in any way, or is overdue."""
        self._has_ended.wait(COMMIT_SECONDS)
        self._has_ended.set()

    def require(self) -> None:
        """As `wait`, but raises after a rollback, which has taken the reply's question with it."""
        self.wait()
        if self._is_rolled_back:
            raise RuntimeError("the model was not started, as the transaction around begin was rolled back")

    def _on_hook_dropped(self) -> None:
        self._is_rolled_back = not self._has_ended.is_set()
        self._has_ended.set()
