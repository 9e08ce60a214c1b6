//! The commands, one file each: arguments, logic and output.

pub(crate) mod acl;
pub(crate) mod backup;
pub(crate) mod bench;
pub(crate) mod broker;
pub(crate) mod cluster;
pub(crate) mod completions;
pub(crate) mod config;
pub(crate) mod consume;
pub(crate) mod demo;
pub(crate) mod doctor;
pub(crate) mod group;
pub(crate) mod load;
pub(crate) mod log;
pub(crate) mod man;
pub(crate) mod offsets;
pub(crate) mod produce;
pub(crate) mod quota;
pub(crate) mod records;
pub(crate) mod restore;
pub(crate) mod schema;
pub(crate) mod sql;
pub(crate) mod strays;
pub(crate) mod token;
pub(crate) mod topic;
pub(crate) mod user;
pub(crate) mod version;
