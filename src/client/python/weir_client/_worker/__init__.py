"""
Workers. Their requests and leases run on the background loop, which no handler can block. A stream's turn moves from there to a
thread or to the application's loop once, and not for each message.
"""
