//! Tests of a log whose oldest segments are remote.
