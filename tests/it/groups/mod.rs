//! Consumer groups, as their members and administrators see them on the wire.

mod admin;
mod consumer;
mod dead_letters;
mod durable;
mod member_epochs;
mod members;
mod migration;
mod offsets;
mod restoring;
mod share_delivery;
pub(crate) mod shares;
mod static_members;
mod streams;
mod workers;
