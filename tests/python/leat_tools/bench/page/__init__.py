"""Measures and writes the results in bench/README.md, and the headline of README.md.

    runner                                       runs sections, and saves each in bench/results
    section                                      what a section receives and records
    nexmark, join, compaction, log, adapters     the sections
    figure, tables                               derive the rows from saved rounds
    markdown, chart                              render the rows
"""
