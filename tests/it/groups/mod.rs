//! Consumer groups, as their members and administrators see them on the wire.

mod admin;
mod dead_letters;
mod durable;
mod members;
mod newer;
mod offsets;
mod restoring;
mod share_delivery;
mod shares;
mod statics;
mod streams;
mod workers;
