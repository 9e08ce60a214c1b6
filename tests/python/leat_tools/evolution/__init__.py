"""Compares SQL over random chains of compatible schemas with the reference decoders of their formats."""
