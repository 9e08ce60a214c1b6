//! `leat bench`: the `leat-bench` load generator, with this binary's errors and exit codes.

use leat_bench::Command;

use crate::logging;
use crate::probe;
use crate::session;
use crate::terminal::error::{Error, Result};

pub(crate) const EXAMPLES: &str = "\
Examples:
  leat topic create load --partitions 8
  leat bench produce load --records 5000000 --size 1024 -X linger.ms=5
  leat bench consume load --records 5000000
  leat bench latency load --rate 1000 --seconds 20 --json";

pub(crate) fn run(command: Command) -> Result<()> {
    logging::start("warn", logging::Format::Text)?;
    let common = match &command {
        Command::Produce(options) => &options.common,
        Command::Consume(options) => &options.common,
        Command::Latency(options) => &options.common,
        Command::Requests(options) => &options.common,
    };
    // The file may specify other brokers, so leave the check to the client in that case.
    if common.command_config.is_none() {
        let protocol = common.properties.iter().rfind(|property| property.key == "security.protocol");
        let uses_tls = protocol.is_some_and(|protocol| protocol.value.ends_with("SSL"));
        session::block_on(probe::check(common.servers(), uses_tls, None))?;
    }
    command.run().map_err(|error| match error {
        leat_bench::Error::Client(error) => error.into(),
        leat_bench::Error::Usage(reason) => Error::Usage(reason),
        other => Error::Failed(other.to_string()),
    })
}
