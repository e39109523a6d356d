"""The worker. After SIGTERM, it takes no more jobs, and gives its replies 25 seconds. Ctrl-C does not wait."""

import logging

from sessions import weir
from tasks import queue

logging.basicConfig(level=logging.WARNING)
logging.getLogger("huey").setLevel(logging.INFO)

# By default, an idle worker would look for jobs only every 10 seconds.
consumer = queue.create_consumer(workers=4, max_delay=0.2, graceful_signal="TERM", shutdown_timeout=25)
consumer.run()
# Ends the remaining replies now. Their pages would otherwise wait for the writer timeout.
weir.replies.drain(timeout=0)
