//! Access to an object store.

#![forbid(unsafe_code)]

pub mod layout;
