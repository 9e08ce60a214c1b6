//! Finds the matches that PostgreSQL finds. The `regex` crates prefer the first alternative that
//! matches, while PostgreSQL prefers the longest or the shortest match as a whole.

use std::cell::{OnceCell, RefCell};
use std::ops::Range;
use std::rc::Rc;

use regex_automata::meta::Config;
use regex_automata::{Anchored, Input, MatchKind};

use super::syntax::{Translation, translate};
use crate::SqlState;
use crate::expr::pattern::regex::{FirstUse, Regex};
use crate::expr::{EvalError, shorten};
use crate::guard;

const PATTERN_BYTES_MAX: usize = 16 << 10;
const COMPILED_BYTES_MAX: usize = 2 << 20;
const CACHE_SIZE: usize = 32;

/// The whole match, then each group.
pub(super) type Groups = Vec<Option<Range<usize>>>;

type LazyRegex = OnceCell<Option<Regex>>;

#[derive(Debug, Default)]
pub(super) struct Matcher {
    pattern: String,
    flags: String,
    translation: Translation,
    first: LazyRegex,
    longest: LazyRegex,
    mirrored: LazyRegex,
}

fn error(pattern: &str, problem: &str) -> EvalError {
    EvalError::of(
        SqlState::INVALID_REGULAR_EXPRESSION,
        format!("the regular expression '{}' {problem}", shorten(pattern)),
    )
}

impl Matcher {
    /// Each thread keeps the most recently used expressions.
    pub(super) fn cached(pattern: &str, flags: &str) -> Result<Rc<Matcher>, EvalError> {
        thread_local! {
            static CACHE: RefCell<Vec<Rc<Matcher>>> = const { RefCell::new(Vec::new()) };
        }
        CACHE.with_borrow_mut(|cache| {
            let matcher = match cache.iter().position(|it| it.pattern == pattern && it.flags == flags) {
                Some(index) => cache.remove(index),
                None => Rc::new(Matcher::new(pattern, flags)?),
            };
            cache.truncate(CACHE_SIZE - 1);
            cache.insert(0, Rc::clone(&matcher));
            Ok(matcher)
        })
    }

    fn new(pattern: &str, flags: &str) -> Result<Matcher, EvalError> {
        if pattern.len() + flags.len() > PATTERN_BYTES_MAX {
            return Err(error(pattern, "is longer than 16 KiB"));
        }
        let translation = translate(pattern, flags).map_err(|problem| error(pattern, problem))?;
        let matcher = Matcher { pattern: pattern.into(), flags: flags.into(), translation, ..Matcher::default() };
        matcher.first()?;
        Ok(matcher)
    }

    fn compile<'a>(&self, cell: &'a LazyRegex, source: &str, kind: MatchKind) -> Result<&'a Regex, EvalError> {
        let regex = cell.get_or_init(|| {
            let config = Config::new().match_kind(kind).nfa_size_limit(Some(COMPILED_BYTES_MAX));
            // These two engines always prefer the first alternative.
            let is_first = kind == MatchKind::LeftmostFirst;
            Regex::new(source, config.backtrack(is_first).auto_prefilter(is_first), FirstUse::Now).ok()
        });
        regex.as_ref().ok_or_else(|| error(&self.pattern, "is invalid or too large"))
    }

    fn first(&self) -> Result<&Regex, EvalError> {
        self.compile(&self.first, &self.translation.source, MatchKind::LeftmostFirst)
    }

    pub(super) fn has_groups(&self) -> bool {
        self.translation.has_groups
    }

    pub(super) fn is_match(&self, text: &str) -> Result<bool, EvalError> {
        Ok(self.first()?.is_match(text))
    }

    /// Up to `limit` successive matches after `skipped` characters.
    pub(super) fn find(&self, text: &str, skipped: usize, limit: usize) -> Result<Vec<Range<usize>>, EvalError> {
        let mut next = text.char_indices().map(|(offset, _)| offset).chain([text.len()]).nth(skipped);
        let (mut matches, mut size) = (Vec::new(), guard::SizeCounter::default());
        while let Some(from) = next.filter(|_| matches.len() < limit) {
            let Some(found) = self.first()?.find(Input::new(text).range(from..)) else { break };
            let (start, end) = (found.start(), self.preferred_end(text, found.range())?);
            next = if start < end { Some(end) } else { text[end..].chars().next().map(|char| end + char.len_utf8()) };
            matches.push(start..end);
            size.add(size_of::<Range<usize>>());
        }
        Ok(matches)
    }

    fn preferred_end(&self, text: &str, found: Range<usize>) -> Result<usize, EvalError> {
        let up_to = |end: usize| Input::new(text).range(found.start..end).anchored(Anchored::Yes);
        match self.translation.prefers_longest {
            None => Ok(found.end),
            Some(true) => {
                let longest = self.compile(&self.longest, &self.translation.source, MatchKind::All)?;
                Ok(longest.search_half(&up_to(text.len())).map_or(found.end, |half| half.offset()))
            }
            Some(false) => {
                let (mut low, mut high) = (found.start, found.end);
                while low < high {
                    let middle = low.midpoint(high);
                    (low, high) =
                        if self.first()?.is_match(up_to(middle)) { (low, middle) } else { (middle + 1, high) };
                }
                Ok(high)
            }
        }
    }

    /// Divides a match among the groups. Fails if that depends on the order of alternatives.
    pub(super) fn groups(&self, text: &str, found: &Range<usize>) -> Result<Groups, EvalError> {
        let Translation { source, mirrored, has_groups, has_ambiguous_groups, .. } = &self.translation;
        if !has_groups {
            return Ok(vec![Some(found.clone())]);
        }
        let search = |regex: &Regex| -> Option<Groups> {
            let captures = regex.captures(Input::new(text).range(found.clone()).anchored(Anchored::Yes));
            let is_whole = captures.get_match()?.end() == found.end;
            is_whole.then(|| captures.iter().map(|span| span.map(|span| span.range())).collect())
        };
        let mut groups = search(self.first()?).filter(|_| !has_ambiguous_groups);
        if source != mirrored
            && let Some(other) = search(self.compile(&self.mirrored, mirrored, MatchKind::LeftmostFirst)?)
        {
            // Mirroring renumbers the groups.
            groups = groups.filter(|groups| groups.iter().all(|group| other.contains(group)));
        }
        groups.ok_or_else(|| error(&self.pattern, "has ambiguous groups; make them non-capturing with (?:...)"))
    }
}
