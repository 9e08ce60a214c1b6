//! A local cluster: a directory with each node's data, its ports, and broker processes that outlive
//! the command.
//!
//! ```text
//!   directory      cluster.json, the lock, membership       ports  free, consecutive ports
//!   node           one broker: its arguments and startup    ready  polls /readyz
//!   process        a pid verified to be that broker's, its signals and its state in /proc
//!   broker_status  what a broker leads and follows, from /metrics
//! ```
//!
//! A stored pid is always verified with the kernel: another process may have reused it.

mod broker_status;
mod directory;
pub(crate) mod http;
mod node;
mod ports;
mod process;
mod ready;

pub(crate) use self::directory::{Cluster, DEFAULT_DIR};
pub(crate) use self::node::Node;
pub(crate) use self::process::Process;
pub(crate) use self::ready::{Readiness, readiness};
pub(crate) use broker_status::{BrokerStatus, status};
