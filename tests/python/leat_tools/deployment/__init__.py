"""Validates the Helm chart and the Compose file, and runs what they render without a container engine."""
