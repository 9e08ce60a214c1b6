//! Produces and consumes records.
