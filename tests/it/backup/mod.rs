//! Restore points, and restoring from them.

mod points;
mod restore;
mod transactions;
