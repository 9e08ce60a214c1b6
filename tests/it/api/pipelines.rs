//! Pipelines and their operator graphs.
