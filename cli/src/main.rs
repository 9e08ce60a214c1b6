//! The `leat` binary: the allocator, and the commands of `lib.rs`.

mod allocator;

use std::process::ExitCode;

fn main() -> ExitCode {
    allocator::configure();
    leat_broker::set_allocator_purge(allocator::purge);
    leat_cli::main()
}
