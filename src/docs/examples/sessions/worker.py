from agent import Event, run_agent
from settings import LEASE_SECONDS, weir
from weir_client import Delivery


def answer(event: Event, delivery: Delivery) -> None:
    if event["type"] != "question":
        return
    session = weir.read(delivery.stream)
    if session.messages[-1]["type"] == "end":
        return
    with weir.writer(delivery.stream, fence=delivery.fence, expected_offset=session.offset) as writer:
        for output in run_agent(session.messages):
            writer.append(output)
        writer.release()


weir.work("agent", "sessions/*", answer, lease_seconds=LEASE_SECONDS)
