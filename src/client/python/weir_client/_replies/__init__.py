"""
Replies. `api` and `blocking` are for those of any JSON events, whose format is in `events`. The adapter in `weir_client.ai` stores
and sends another format with the other parts.
"""
