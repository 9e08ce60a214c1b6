//! Chooses the overloads that a statement can call, by the columns of their rows.
//!
//! A stored graph names its overloads by id, and a stored text is compiled with the edition that it
//! had. So a released row never changes: a correction is a further row, with a later [`Edition`].

use std::cmp::Reverse;

use super::{Function, Semantics, duckdb, overloads, postgresql};
use crate::expr::Expr;
use crate::value::Type;

/// Names that earlier editions lack, although they may have the row under another name.
const LATER_NAMES: [(&str, Edition); 2] = [("DATE", Edition::Rules3), ("DAY", Edition::Rules3)];

/// A state of the function tables. Each has the rows of all earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Edition {
    /// Rules versions 1 and 2.
    Initial,
    /// Rules version 3, as in release 0.3.0.
    Rules3,
    /// A revision of the rules. Release 0.4.0 has revision 0.
    Revision(u32),
}

/// The functions of a statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Library {
    /// Whose overloads take precedence.
    pub dialect: Semantics,
    /// Whether the rows of [`Semantics::Strict`] apply.
    pub is_strict: bool,
    /// Later rows do not apply.
    pub edition: Edition,
}

impl Library {
    /// The overloads for a call, in the order in which they are tried: by dialect, then the newest first.
    pub fn candidates(self, name: &str, arguments: &[(&Expr, &Type)]) -> Vec<&'static Function> {
        if LATER_NAMES.iter().any(|&(later, since)| later == name && since > self.edition) {
            return Vec::new();
        }
        let types = Vec::from_iter(arguments.iter().map(|it| it.1));
        let mut rows = Vec::from_iter(named(name).filter(|row| (row.applies)(self, &types)));
        let dialect = self.dialect_of_call(&rows, arguments);
        rows.sort_by_key(|row| (row.rank(dialect), Reverse(row.since)));
        self.corrected(rows)
    }

    /// The overloads of a name or an operator's symbol among which PostgreSQL's rules choose.
    pub fn postgres_candidates(self, name: &str) -> Vec<&'static Function> {
        let rows = postgresql::functions().chain(postgresql::operator::OPERATORS).chain(duckdb::FUNCTIONS);
        self.corrected(rows.filter(|row| row.names.contains(&name)).collect())
    }

    /// Gives the place of each original row to its latest correction.
    fn corrected(self, mut rows: Vec<&'static Function>) -> Vec<&'static Function> {
        rows.retain(|row| row.since <= self.edition && (self.is_strict || row.semantics != Semantics::Strict));
        let originals = rows.iter().filter(|row| !rows.iter().any(|other| row.corrects(other)));
        let latest = originals.map(|original| {
            let corrections = rows.iter().filter(|row| row.corrects(original));
            *corrections.max_by_key(|row| (row.semantics == Semantics::Strict, row.since)).unwrap_or(original)
        });
        latest.collect()
    }

    /// Dialects may disagree on whether a pattern is the first or the second argument. If only one of
    /// those is a constant, it is the pattern.
    fn dialect_of_call(self, rows: &[&Function], arguments: &[(&Expr, &Type)]) -> Semantics {
        let dialect = |index| rows.iter().find(|row| row.takes_pattern_at(index)).map(|row| row.semantics);
        let Some((first, second)) = dialect(0).zip(dialect(1)) else { return self.dialect };
        match [0, 1].map(|index| arguments.get(index).is_some_and(|it| it.0.is_constant())) {
            [true, false] => first,
            [false, true] => second,
            _ if self.dialect == Semantics::V1 => second,
            _ => self.dialect,
        }
    }
}

impl Function {
    fn corrects(&self, other: &Function) -> bool {
        let is_successor = match (self.semantics, other.semantics) {
            (Semantics::V3 | Semantics::Strict, Semantics::All | Semantics::Flink) => true,
            (own, others) => own == others && self.since > other.since,
        };
        is_successor && self.names == other.names && self.parameters == other.parameters
    }

    fn rank(&self, dialect: Semantics) -> u8 {
        match self.semantics {
            _ if self.semantics == dialect => 0,
            Semantics::All => 1,
            Semantics::Ksql | Semantics::Flink => 2,
            Semantics::Postgres | Semantics::V1 | Semantics::Time | Semantics::V3 | Semantics::Strict => 3,
        }
    }
}

fn named(name: &str) -> impl Iterator<Item = &'static Function> {
    overloads().filter(move |row| row.names.iter().any(|other| other.eq_ignore_ascii_case(name)))
}

/// The overloads of a name in all editions, with the oldest of `dialect` first.
pub fn find(name: &str, dialect: Semantics) -> Vec<&'static Function> {
    let mut rows = Vec::from_iter(named(name));
    rows.sort_by_key(|row| (row.rank(dialect), row.since));
    rows
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::expr::function::with_id;

    #[test]
    fn a_row_with_a_later_edition_corrects_only_newer_statements() {
        let released = with_id("All ROUND(Number, Integer)").unwrap();
        let corrected = Box::leak(Box::new(Function { since: Edition::Revision(2), ..*released }));
        let rows = vec![released, corrected];
        for (revision, id) in [(1, "All ROUND(Number, Integer)"), (2, "All ROUND(Number, Integer) r2")] {
            let library = Library { dialect: Semantics::Flink, is_strict: false, edition: Edition::Revision(revision) };
            assert_eq!(Vec::from_iter(library.corrected(rows.clone()).into_iter().map(Function::id)), [id]);
        }
    }

    #[test]
    fn every_replacement_has_an_original() {
        for row in overloads().filter(|row| matches!(row.semantics, Semantics::V3 | Semantics::Strict)) {
            assert!(overloads().any(|other| row.corrects(other)), "{}", row.id());
        }
    }
}
