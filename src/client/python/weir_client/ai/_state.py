"""What the replies of one client have in common."""

from dataclasses import dataclass, field
from weakref import WeakKeyDictionary

from .._client import AsyncWeir


@dataclass
class ClientState:
    # The names whose create is repeated at another node.
    hedged: set[str] = field(default_factory=set)
    # The latest names that were given back, oldest first. No reply is about to begin under them.
    withdrawn: dict[str, None] = field(default_factory=dict)


_states: WeakKeyDictionary[AsyncWeir, ClientState] = WeakKeyDictionary()


def state_of(weir: AsyncWeir) -> ClientState:
    return _states.setdefault(weir, ClientState())
