"""Tiered storage at scale: a restore after the loss of every disk, and the speed of replays."""
