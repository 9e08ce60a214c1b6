//! Restore points, and restores from them.

mod restore;
