"""Django has no hook for its shutdown, so this handles ASGI's `lifespan` itself."""

from typing import Any

from django.core.asgi import get_asgi_application

django_application = get_asgi_application()


async def application(scope: Any, receive: Any, send: Any) -> None:
    if scope["type"] != "lifespan":
        await django_application(scope, receive, send)
        return
    from .async_views import weir

    await receive()
    await send({"type": "lifespan.startup.complete"})
    await receive()
    await weir.replies.drain(timeout=20)
    await send({"type": "lifespan.shutdown.complete"})
