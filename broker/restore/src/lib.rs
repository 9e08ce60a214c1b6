//! Restores a cluster or a topic from a restore point.

#![forbid(unsafe_code)]
