//! The PostgreSQL source and sink, and the client that they share.

mod client;
mod sink;
mod source;
mod types;

pub(crate) use sink::PostgresSink;
pub(crate) use source::PostgresSource;

const URL_SCHEMES: &[&str] = &["postgresql", "postgres", "jdbc"];
