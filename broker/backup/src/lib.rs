//! Restore points: their format, creation, verification and expiry.

#![forbid(unsafe_code)]
