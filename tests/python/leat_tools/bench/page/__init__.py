"""The one run behind bench/README.md and the headline of README.md.

    runner                                     runs the sections, and saves their results
    section                                    what a section receives and records
    nexmark, join, batch, compaction, log      the sections
    tables, chart                              render the saved results, and measure nothing
"""
