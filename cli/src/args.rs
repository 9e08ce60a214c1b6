//! Top-level command line: the subcommands, and the text of `leat --help`.

use clap::{Parser, Subcommand};

use crate::commands::{
    acl, backup, bench, broker, cluster, completions, config, consume, demo, doctor, group, load, log, man, mirror,
    offsets, produce, quota, records, restore, schema, sql, strays, token, topic, transaction, user, version,
};
use crate::terminal::error::{EXIT_CODES, Result};

const EXAMPLES: &str = "\
Examples:
  leat demo                            run a short demo on real data
  leat broker --data-dir data          run a broker on 127.0.0.1:9092
  leat cluster up                      run three brokers in the background
  leat load weather weather.csv        load a file into a topic, ready for SQL
  leat topic create flights --partitions 4
  leat produce flights --input csv --key carrier flights.csv
  leat consume flights --from -10      the last ten records of each partition";

/// A Kafka-compatible log broker with built-in SQL
#[derive(Debug, Parser)]
#[command(
    name = "leat",
    version,
    max_term_width = 110,
    arg_required_else_help = true,
    after_help = format!("{EXAMPLES}\n\n{EXIT_CODES}"),
)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// Only the `broker` command. Describing all others to the parser would take a tenth of its start.
#[derive(Debug, Parser)]
enum BrokerOnly {
    Broker(broker::Args),
}

impl Cli {
    /// Like [`Parser::parse`]. Help and errors always come from the parser of all commands.
    pub(crate) fn parse_command() -> Command {
        let is_broker = std::env::args_os().nth(1).is_some_and(|name| name == "broker");
        match is_broker.then(BrokerOnly::try_parse) {
            Some(Ok(BrokerOnly::Broker(args))) => Command::Broker(args),
            _ => Cli::parse().command,
        }
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    Broker(broker::Args),
    #[command(subcommand)]
    Cluster(cluster::Command),
    Demo(demo::Args),
    #[command(subcommand)]
    Topic(topic::Command),
    Load(load::Args),
    Produce(produce::Args),
    Consume(consume::Args),
    #[command(subcommand)]
    Records(records::Command),
    Offsets(offsets::Args),
    Sql(sql::Args),
    #[command(subcommand)]
    Schema(schema::Command),
    #[command(subcommand)]
    Group(group::Command),
    #[command(subcommand)]
    Transaction(transaction::Command),
    Config(config::Args),
    #[command(subcommand)]
    User(user::Command),
    #[command(subcommand)]
    Token(token::Command),
    #[command(subcommand)]
    Acl(acl::Command),
    #[command(subcommand)]
    Quota(quota::Command),
    #[command(subcommand)]
    Mirror(mirror::Command),
    Backup(backup::Args),
    Restore(restore::Args),
    Doctor(doctor::Args),
    #[command(subcommand)]
    Log(log::Command),
    #[command(subcommand)]
    Strays(strays::Command),
    /// Benchmark Leat or any other Kafka-compatible broker
    #[command(subcommand, after_help = bench::EXAMPLES)]
    Bench(leat_bench::Command),
    Version(version::Args),
    Completions(completions::Args),
    Man(man::Args),
}

impl Command {
    /// Runs the command to completion.
    pub(crate) fn run(self) -> Result<()> {
        match self {
            Command::Broker(args) => broker::run(args),
            Command::Cluster(command) => cluster::run(command),
            Command::Demo(args) => demo::run(args),
            Command::Topic(command) => topic::run(command),
            Command::Load(args) => load::run(args),
            Command::Produce(args) => produce::run(args),
            Command::Consume(args) => consume::run(args),
            Command::Records(command) => records::run(command),
            Command::Offsets(args) => offsets::run(args),
            Command::Sql(args) => sql::run(args),
            Command::Schema(command) => schema::run(command),
            Command::Group(command) => group::run(command),
            Command::Transaction(command) => transaction::run(command),
            Command::Config(args) => config::run(args),
            Command::User(command) => user::run(command),
            Command::Token(command) => token::run(command),
            Command::Mirror(command) => mirror::run(command),
            Command::Acl(command) => acl::run(command),
            Command::Quota(command) => quota::run(command),
            Command::Backup(args) => backup::run(args),
            Command::Restore(args) => restore::run(&args),
            Command::Doctor(args) => doctor::run(&args),
            Command::Log(command) => log::run(command),
            Command::Strays(command) => strays::run(command),
            Command::Bench(command) => bench::run(command),
            Command::Version(args) => version::run(args),
            Command::Completions(args) => completions::run(args),
            Command::Man(args) => man::run(&args),
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn every_command_shows_examples_that_parse() {
        fn check(command: &clap::Command) {
            let name = command.get_name();
            assert!(command.get_about().is_some(), "`{name}` has no description");
            let help = command.clone().max_term_width(1000).render_long_help().to_string();
            let after = help.split_once("Example").unwrap_or_else(|| panic!("`{name}` has no example")).1;
            let examples: Vec<_> = after.lines().map(str::trim).filter(|line| line.contains("leat ")).collect();
            assert!(examples.into_iter().map(parse_commands).sum::<usize>() > 0, "`{name}` has no example");
            // An 80-column terminal would wrap longer lines again.
            let after_help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
            let long = after_help.lines().find(|line| line.chars().count() > 80 && !line.starts_with(' '));
            assert_eq!(long, None, "`{name}`");
            command.get_subcommands().filter(|sub| sub.get_name() != "help").for_each(check);
        }
        let mut command = Cli::command();
        command.build();
        check(&command);
    }

    #[test]
    fn commands_of_the_readme_and_the_tour_parse() {
        let lines = include_str!("../../docs/start/tour.md").lines().filter(|line| line.starts_with("$ "));
        assert!(lines.map(parse_commands).sum::<usize>() > 10, "the tour has no commands");
        let quoted = include_str!("../../README.md").split('`').skip(1).step_by(2).flat_map(str::lines);
        let quoted = quoted.filter(|code| code.starts_with("leat ") && !code.contains("COMMAND"));
        assert!(quoted.map(parse_commands).sum::<usize>() > 5, "the README has no commands");
    }

    /// Parses each `leat` command in a shell line and returns their number.
    fn parse_commands(line: &str) -> usize {
        let words = commands(line).into_iter().filter(|words| words.first().is_some_and(|word| word == "leat"));
        words
            .map(|words| {
                let result = Cli::try_parse_from(&words);
                let fails = result.as_ref().is_err_and(clap::Error::use_stderr);
                assert!(!fails, "{line}\n{}", result.unwrap_err());
            })
            .count()
    }

    /// Splits a line into commands and words: just enough shell syntax for our examples. Two spaces
    /// outside quotes start a comment.
    fn commands(line: &str) -> Vec<Vec<String>> {
        let mut commands = vec![Vec::new()];
        let (mut word, mut quote, mut redirect) = (String::new(), None, false);
        for (char, next) in line.chars().zip(line.chars().skip(1).chain([' '])) {
            match char {
                _ if quote == Some(char) => quote = None,
                _ if quote.is_some() => word.push(char),
                '\'' | '"' if word.is_empty() => quote = Some(char),
                ' ' if next == ' ' && !word.is_empty() => break,
                '|' | '&' | ';' => commands.push(Vec::new()),
                '>' | '<' => redirect = true,
                ' ' if word.is_empty() => {}
                ' ' if std::mem::take(&mut redirect) => word.clear(),
                ' ' => commands.last_mut().unwrap().push(std::mem::take(&mut word)),
                _ => word.push(char),
            }
        }
        if !word.is_empty() && !redirect {
            commands.last_mut().unwrap().push(word);
        }
        // A prompt and variables before the command are not part of it.
        for words in &mut commands {
            let at = words.iter().position(|word| !["$", ":"].contains(&word.as_str()) && !word.contains('='));
            words.drain(..at.unwrap_or(words.len()));
        }
        commands
    }
}
