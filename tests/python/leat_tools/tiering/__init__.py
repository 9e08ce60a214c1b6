"""Tiered storage at scale: a restore after the loss of every disk."""
