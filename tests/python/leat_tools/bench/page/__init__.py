"""Renders saved rounds: `figure` and `tables` derive the rows, and `markdown` and `chart` format them."""
