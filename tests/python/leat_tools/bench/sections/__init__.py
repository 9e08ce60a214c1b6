"""One module for each section of bench/README.md. Its `measure(section)` records rounds, and formats nothing."""
