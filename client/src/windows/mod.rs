//! Windowed aggregation in the brokers, as a typed API. The [guide](crate#windows) has a complete
//! program.
//!
//! | step | type |
//! |---|---|
//! | describe the source, filter, key, window and aggregates | [`Aggregation`], [`Field`], [`Window`] |
//! | start the pipeline, or find the one that runs | [`Pipelines`] |
//! | look up the windows of a key, or stream all results | [`WindowedTable`], [`Results`] |
//!
//! ```
//! use std::time::Duration;
//! use leat_client::windows::{Aggregation, Window, count, field, nested_field};
//!
//! #[derive(serde::Deserialize)]
//! struct Visits {
//!     pages: i64,
//!     errors: i64,
//!     slowest_ms: Option<f64>,
//! }
//!
//! let visits = Aggregation::of("requests")
//!     .event_time(field("at"))
//!     .filter(!field::<String>("path").starts_with("/health"))
//!     .key((field::<String>("site"), nested_field::<i64>(["user", "id"])))
//!     .window(Window::session(Duration::from_secs(1800)))
//!     .grace(Duration::from_secs(10))
//!     .aggregate("pages", count())
//!     .aggregate("errors", count().filter(field::<i64>("status").ge(500)))
//!     .aggregate("slowest_ms", field::<f64>("duration_ms").max())
//!     .output::<Visits>("visits")?;
//! println!("{}", visits.to_sql());
//! # Ok::<(), leat_client::Error>(())
//! ```
//!
//! # What is created
//!
//! An aggregation with the output `visits` is the SQL table `visits`, which reads the stream
//! `visits-source`. SQL can query, describe, pause and join it like any other. Names and values are
//! quoted, so text from users cannot change the statements.
//!
//! Results go to the compacted topic `visits`. A record's key is a JSON object with the key's
//! fields, `window_start` and `window_end`, and its value one with the aggregates.
//!
//! # Limits
//!
//! The source's values must be JSON objects. For other formats, joins, computed fields and further
//! aggregate functions, use [`sql`](crate::sql). The brokers must be Leat 0.3 or later.
//!
//! An `f64` result that is not finite is the JSON string `NaN`, `Infinity` or `-Infinity`.
//! Deserializing it as an `f64` is an error.

mod aggregation;
mod executor;
mod field;
mod key;
mod pipelines;
mod quote;
mod results;
mod schema;
mod session;
mod statements;
mod table;

pub use aggregation::{Aggregation, Definition, Emit, Window};
pub use field::{Aggregate, Condition, Field, FieldType, Number, count, field, nested_field, record_key};
pub use key::{Key, KeyType};
pub use pipelines::Pipelines;
pub use results::{Results, Windowed};
pub use table::{RecordCounts, WindowedTable};
