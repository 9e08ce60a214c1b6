//! Restore points, and restoring from them.

mod points;
mod restore;
mod store_client;
mod transactions;
