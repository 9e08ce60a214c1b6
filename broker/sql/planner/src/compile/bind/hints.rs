//! Applies hints. Only a mistake in `OPTIONS` is an error: release 0.2.0 read hints as comments, so
//! refusing any other would make the statement fall back to its rules.

use super::Binder;
use crate::compile::catalog::Definition;
use crate::compile::context::CompileContext;
use crate::compile::session::Session;
use crate::compile::source::{Options, flink_scan_range, parse_duration, timestamp_format, unused_options_notice};
use crate::notice::{Code, Notice};
use crate::sql::{Error, Hint, HintKind, Setting};
use leat_plan::StartPosition;

/// Hints that only choose how Flink executes a join.
const EXECUTION_HINTS: [&str; 5] = ["BROADCAST", "SHUFFLE_HASH", "SHUFFLE_MERGE", "NEST_LOOP", "MULTI_JOIN"];

/// Hints for retries and early results, which Leat's joins do not have.
const TIMING_HINTS: [&str; 2] = ["LOOKUP", "EARLY_FIRE"];

const START_OPTIONS: [&str; 3] =
    ["scan.startup.mode", "scan.startup.timestamp-millis", "scan.startup.specific-offsets"];

/// Whether a hint leaves the records that are read as they are, so that it can be ignored.
pub(super) fn is_advisory(hint: &Hint, session: &Session) -> bool {
    session.corrections().accepts_flink_hints && !hint.mentions_options()
}

/// Parses a comment, and reports the hints that Leat does not implement.
pub(super) fn parse(hint: &Hint, session: &Session, context: &CompileContext) -> Result<Vec<HintKind>, Error> {
    let ignore = |error: Error| {
        if !is_advisory(hint, session) {
            return Err(error);
        }
        context.note(Notice::warning(Code::NoEffect, format!("{}, so the hint is ignored.", error.message)));
        Ok(())
    };
    let check = |kind: &HintKind| match kind {
        HintKind::Options(_) => Ok(()),
        HintKind::StateTtl(settings) => settings.iter().try_for_each(|setting| duration(setting).map(drop)),
        HintKind::Other(name)
            if EXECUTION_HINTS.contains(&name.as_str())
                || (TIMING_HINTS.contains(&name.as_str()) && session.corrections().accepts_flink_hints) =>
        {
            context.note(Notice::new(Code::NoEffect, format!("The hint {name} has no effect here.")));
            Ok(())
        }
        HintKind::Other(name) => {
            Err(Error::unsupported(hint.at, format!("{name} is not a known hint")).expected("OPTIONS or STATE_TTL"))
        }
    };
    let mut kinds = Vec::new();
    for kind in hint.parse().or_else(|error| ignore(error).map(|()| Vec::new()))? {
        match check(&kind) {
            Ok(()) => kinds.push(kind),
            Err(error) => ignore(error)?,
        }
    }
    Ok(kinds)
}

impl Binder<'_> {
    /// Reports the advisory hints after a table's name, which have no effect, and returns the others.
    pub(super) fn table_hints(&mut self, hints: &[Hint]) -> Result<Vec<Hint>, Error> {
        let (advisory, others): (Vec<Hint>, _) = hints.iter().cloned().partition(|it| is_advisory(it, self.session));
        if !self.query_hints(&advisory)?.is_empty() {
            self.notice(Notice::warning(Code::NoEffect, "STATE_TTL is ignored here: write it after SELECT."));
        }
        Ok(others)
    }

    /// Applies the hints after a table's name to a copy of its definition. Returns the start
    /// position that they choose.
    pub(super) fn apply_table_hints(
        &mut self,
        definition: &mut Definition,
        hints: &[Hint],
    ) -> Result<Option<StartPosition>, Error> {
        let mut settings = Vec::new();
        for hint in hints {
            for kind in parse(hint, self.session, self.context)? {
                match kind {
                    HintKind::Options(options) => settings.extend(options),
                    HintKind::StateTtl(_) => {
                        return Err(Error::at(hint.at, "STATE_TTL is a hint of a query").expected("it after SELECT"));
                    }
                    HintKind::Other(_) => {}
                }
            }
        }
        let options = Options(&settings);
        let (mut start, bound) = flink_scan_range(&options)?;
        for setting in &settings {
            match setting.name.as_str() {
                name if START_OPTIONS.contains(&name) => check_start(start.as_ref(), setting)?,
                "properties.group.id" if matches!(start, Some(StartPosition::Group(_))) => {}
                "properties.group.id"
                    if start.is_none() && matches!(definition.start, Some(StartPosition::Group(_))) =>
                {
                    if self.session.corrections().accepts_flink_hints {
                        start = Some(StartPosition::Group(setting.value.clone()));
                    }
                    check_start(start.as_ref(), setting)?;
                }
                "scan.bounded.mode" => definition.bound = bound,
                "idle" | "scan.watermark.idle-timeout" => {
                    (definition.idle_timeout_ms, definition.has_idle_option) = (duration(setting)?, true);
                }
                "history" if self.session.corrections().has_history_hint => {
                    definition.unordered_history = crate::compile::source::is_unordered(setting)?;
                }
                "future" => definition.max_future_ms = duration(setting)?,
                "json.ignore-parse-errors" | "csv.ignore-parse-errors" => {
                    definition.ignore_parse_errors = setting.value == "true";
                }
                "json.timestamp-format.standard" => definition.timestamps = timestamp_format(setting)?,
                "topic" => (definition.topic, definition.watermark_from_writer) = (setting.value.clone(), false),
                _ => self.unused_option(setting, "a new definition with this option")?,
            }
        }
        Ok(start)
    }

    /// Checks the hints of a query, and returns the arguments of `STATE_TTL`.
    pub(super) fn query_hints(&mut self, hints: &[Hint]) -> Result<Vec<Setting>, Error> {
        let mut state_ttls = Vec::new();
        for hint in hints {
            for kind in parse(hint, self.session, self.context)? {
                match kind {
                    HintKind::Options(settings) => {
                        for setting in &settings {
                            self.unused_option(setting, "OPTIONS after the name of a table in FROM")?;
                        }
                    }
                    HintKind::StateTtl(settings) => state_ttls.extend(settings),
                    HintKind::Other(_) => {}
                }
            }
        }
        Ok(state_ttls)
    }

    /// Accepts an option only if it has no effect in a definition either.
    fn unused_option(&mut self, setting: &Setting, remedy: &str) -> Result<(), Error> {
        let error = || Error::at(setting.at, format!("a hint cannot set '{}' here", setting.name)).expected(remedy);
        self.notice(unused_options_notice(&Options(std::slice::from_ref(setting))).ok_or_else(error)?);
        Ok(())
    }
}

pub(super) fn duration(setting: &Setting) -> Result<Option<i64>, Error> {
    parse_duration(&setting.value, setting.value_location)
}

/// A hint replaces the whole start position, so it needs all options of one.
fn check_start(start: Option<&StartPosition>, setting: &Setting) -> Result<(), Error> {
    let missing = match start {
        None => "scan.startup.mode",
        Some(StartPosition::Group(group)) if group.is_empty() => "properties.group.id",
        Some(_) => return Ok(()),
    };
    Err(Error::at(setting.at, format!("'{}' needs '{missing}' in the same hint", setting.name)))
}
