"""Replies: their claims, stops and relays."""
