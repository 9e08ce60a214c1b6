//! A regular expression that is compiled on demand, within the limit of [`memory`]. A plan that
//! processes no rows holds only the source, of which the program can be 10,000 times the size.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use regex_automata::meta::{self, Cache, Config};
use regex_automata::util::captures::Captures;
use regex_automata::util::iter::Searcher;
use regex_automata::util::pool::Pool;
use regex_automata::{HalfMatch, Input, Match};

use super::memory::{self, Charge};
use crate::guard;

/// What a program or a cache takes in addition to the size that it reports.
const OVERHEAD_BYTES: usize = 4 << 10;

pub(in crate::expr) struct Regex {
    source: Box<str>,
    config: Config,
    group_count: usize,
    /// The program lives as long as a slot has it.
    program: Mutex<Weak<Program>>,
    /// One for each concurrent search.
    slots: Pool<Arc<Slot>>,
}

struct Program {
    regex: meta::Regex,
    charge: Charge,
}

#[derive(Default)]
pub(super) struct Slot(Mutex<Option<Box<SearchState>>>);

struct SearchState {
    program: Arc<Program>,
    cache: Cache,
    charge: Charge,
}

impl Slot {
    /// Returns false during a search.
    pub(super) fn try_clear(&self) -> bool {
        self.0.try_lock().map(|mut state| *state = None).is_ok()
    }
}

impl Program {
    fn compile(source: &str, config: &Config) -> Result<Arc<Program>, String> {
        let built = meta::Regex::builder().configure(config.clone()).build(source);
        let regex = built.map_err(|error| match (error.syntax_error(), error.size_limit()) {
            (Some(error), _) => format!("not a regular expression: {error}"),
            (_, Some(bytes)) => {
                format!("the regular expression compiles to more than {bytes} bytes: use smaller repetition counts")
            }
            _ => format!("not a regular expression: {error}"),
        })?;
        let mut program = Program { regex, charge: Charge::default() };
        program.charge.grow_to(program.regex.memory_usage() + OVERHEAD_BYTES);
        Ok(Arc::new(program))
    }
}

/// When a new expression first searches.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::expr) enum FirstUse {
    Now,
    Later,
}

impl Regex {
    /// Fails if the expression is invalid or too large.
    pub(in crate::expr) fn new(source: &str, config: Config, first_use: FirstUse) -> Result<Regex, String> {
        let program = Program::compile(source, &config)?;
        let regex = Regex {
            source: source.into(),
            config,
            group_count: program.regex.captures_len(),
            program: Mutex::default(),
            slots: Pool::new(Arc::default),
        };
        if first_use == FirstUse::Now {
            *regex.program.lock().unwrap_or_else(PoisonError::into_inner) = Arc::downgrade(&program);
            regex.search(|_, _| ());
        }
        Ok(regex)
    }

    pub(in crate::expr) fn as_str(&self) -> &str {
        &self.source
    }

    /// The number of groups, with the whole match.
    pub(in crate::expr) fn captures_len(&self) -> usize {
        self.group_count
    }

    pub(in crate::expr) fn is_match<'a>(&self, input: impl Into<Input<'a>>) -> bool {
        self.search_half(&input.into().earliest(true)).is_some()
    }

    /// The end of the first match.
    pub(in crate::expr) fn search_half(&self, input: &Input<'_>) -> Option<HalfMatch> {
        self.search(|regex, cache| regex.search_half_with(cache, input))
    }

    pub(in crate::expr) fn find<'a>(&self, input: impl Into<Input<'a>>) -> Option<Match> {
        self.search(|regex, cache| regex.search_with(cache, &input.into()))
    }

    /// The groups of the first match, which are all absent if there is none.
    pub(in crate::expr) fn captures<'a>(&self, input: impl Into<Input<'a>>) -> Captures {
        self.search(|regex, cache| {
            let mut captures = regex.create_captures();
            regex.search_captures_with(cache, &input.into(), &mut captures);
            captures
        })
    }

    pub(in crate::expr) fn find_iter(&self, text: &str) -> impl Iterator<Item = Match> {
        let mut searcher = Searcher::new(Input::new(text));
        std::iter::from_fn(move || searcher.advance(|input| Ok(self.find(input.clone()))))
    }

    pub(in crate::expr) fn captures_iter(&self, text: &str) -> impl Iterator<Item = (Match, Captures)> {
        let mut searcher = Searcher::new(Input::new(text));
        std::iter::from_fn(move || {
            let mut captures = None;
            let found = searcher.advance(|input| Ok(captures.insert(self.captures(input.clone())).get_match()));
            found.zip(captures)
        })
    }

    /// The parts before, between and after the matches.
    pub(in crate::expr) fn split<'a>(&self, text: &'a str) -> impl Iterator<Item = &'a str> {
        let separators = self.find_iter(text).map(|it| (it.start(), it.end())).chain([(text.len(), text.len())]);
        separators.scan(0, move |from, (start, end)| Some(&text[std::mem::replace(from, end)..start]))
    }

    #[inline]
    fn search<T>(&self, search: impl FnOnce(&meta::Regex, &mut Cache) -> T) -> T {
        let slot = self.slots.get();
        let mut locked = slot.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_new = locked.is_none();
        let SearchState { program, cache, charge } = &mut **locked.get_or_insert_with(|| self.new_state(&slot));
        let result = search(&program.regex, cache);
        // A cache reports the lengths of its vectors, whose capacity can be twice that.
        if charge.grow_to(2 * cache.memory_usage() + OVERHEAD_BYTES) {
            memory::enforce_limit();
        }
        drop(locked);
        if is_new {
            guard::check_cancellation();
        }
        result
    }

    #[cold]
    fn new_state(&self, slot: &Arc<Slot>) -> Box<SearchState> {
        let shared = || self.program.lock().unwrap_or_else(PoisonError::into_inner);
        let existing = shared().upgrade();
        let program = existing.unwrap_or_else(|| match Program::compile(&self.source, &self.config) {
            Ok(program) => program,
            Err(reason) => unreachable!("the expression has compiled before: {reason}"),
        });
        *shared() = Arc::downgrade(&program);
        memory::register(Arc::downgrade(slot));
        Box::new(SearchState { cache: program.regex.create_cache(), program, charge: Charge::default() })
    }
}

impl fmt::Debug for Regex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Regex").field(&self.source).finish()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn searches_between_evictions_agree_with_the_regex_crate(
            source in r"(a|é|\.|a\*|\(a\)\?|\(é\|\)|\||\^|\$|\\b){0,4}",
            text in "[aé ]{0,6}",
        ) {
            let regex = Regex::new(&source, Config::new(), FirstUse::Later).unwrap();
            let expected = ::regex::Regex::new(&source).unwrap();
            prop_assert_eq!(regex.is_match(text.as_str()), expected.is_match(&text));
            let parts = regex.split(&text).inspect(|_| assert!(regex.slots.get().try_clear()));
            prop_assert!(parts.eq(expected.split(&text)));
            let groups = regex.captures_iter(&text).map(|(_, it)| it.get_group(1).map(|it| it.range()));
            prop_assert!(groups.eq(expected.captures_iter(&text).map(|it| it.get(1).map(|it| it.range()))));
        }
    }
}
