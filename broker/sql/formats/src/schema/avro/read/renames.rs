//! Follows the fields of a record through its later versions. An alias renames a field, so a new
//! field that takes the earlier name is another one.

use std::collections::{BTreeMap, BTreeSet};

use leat_schema::avro::{Field, Record};

/// The field of one version that a field of another stands for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct FieldMatch {
    pub(super) index: Option<usize>,
    /// The names and aliases also allow another result.
    pub(super) is_ambiguous: bool,
}

/// A field of the first version.
struct FieldHistory<'a> {
    /// The field in the last version that had it.
    latest: &'a Field,
    /// Its names and aliases so far, except those that other fields have had beside it.
    names: BTreeSet<&'a str>,
    is_ambiguous: bool,
}

impl<'a> FieldHistory<'a> {
    fn advance(&mut self, record: &Record, field: &'a Field) {
        self.latest = field;
        self.names.extend(field.aliases.iter().map(String::as_str));
        self.names.retain(|name| record.position(name).is_none());
        self.names.insert(&field.name);
    }
}

/// The field of `first` for each field of `last`. `between` is ordered from old to new.
pub(super) fn follow<'a>(first: &'a Record, between: &[&'a Record], last: &Record) -> Vec<FieldMatch> {
    let mut histories = Vec::new();
    for field in &first.fields {
        let mut history = FieldHistory { latest: field, names: BTreeSet::new(), is_ambiguous: false };
        history.advance(first, field);
        histories.push(history);
    }
    for &version in between {
        let successors = invert(&step(&histories, version), histories.len());
        for (history, successor) in histories.iter_mut().zip(successors) {
            if let Some(index) = successor.index {
                history.advance(version, &version.fields[index]);
                history.is_ambiguous = successor.is_ambiguous;
            }
        }
    }
    step(&histories, last)
}

/// The matches from the side of the other version, which has `len` fields.
pub(super) fn invert(matches: &[FieldMatch], len: usize) -> Vec<FieldMatch> {
    let mut inverse = vec![FieldMatch::default(); len];
    for (index, it) in matches.iter().enumerate().rev() {
        if let Some(other) = it.index {
            let is_ambiguous = it.is_ambiguous || inverse[other].index.is_some();
            inverse[other] = FieldMatch { index: Some(index), is_ambiguous };
        }
    }
    inverse
}

/// The history that each field of the next version continues.
fn step(histories: &[FieldHistory<'_>], next: &Record) -> Vec<FieldMatch> {
    let by_name: BTreeMap<&str, usize> = histories.iter().map(|it| it.latest.name.as_str()).zip(0..).collect();
    let find = |name: &String| by_name.get(name.as_str()).copied();
    // An alias that a field had before refers to the field itself, and not to a new owner of that name.
    let by_alias = |field: &Field| -> Vec<usize> {
        let aliases = || field.aliases.iter().filter(|it| **it != field.name);
        let earlier: Vec<usize> = find(&field.name).map_or_else(|| aliases().filter_map(find).collect(), |it| vec![it]);
        let inherited = earlier.iter().flat_map(|&at| {
            let latest = histories[at].latest;
            latest.aliases.iter().filter(move |it| **it != latest.name)
        });
        let inherited: BTreeSet<&String> = inherited.collect();
        aliases().filter(|it| !inherited.contains(it)).filter_map(find).collect()
    };
    let aliased: Vec<Vec<usize>> = next.fields.iter().map(by_alias).collect();
    let claimed: BTreeSet<usize> = aliased.iter().flatten().copied().collect();
    let mut matches = Vec::new();
    for (field, aliased) in next.fields.iter().zip(&aliased) {
        let own = find(&field.name).filter(|it| !claimed.contains(it));
        let is_ambiguous = usize::from(own.is_some()) + aliased.len() > 1;
        matches.push(FieldMatch { index: own.or(aliased.first().copied()), is_ambiguous });
    }
    // The remaining fields match by any name that they have had.
    let mut taken: BTreeSet<usize> = matches.iter().filter_map(|it| it.index).collect();
    let free = histories.iter().enumerate().filter(|(at, _)| !taken.contains(at));
    let free: BTreeMap<&str, usize> = free.flat_map(|(at, it)| it.names.iter().map(move |name| (*name, at))).collect();
    for uses_aliases in [true, false] {
        for (field, it) in next.fields.iter().zip(&mut matches).filter(|(_, it)| it.index.is_none()) {
            let names = if uses_aliases { &field.aliases[..] } else { std::slice::from_ref(&field.name) };
            it.index = names.iter().filter_map(|name| free.get(name.as_str()).copied()).find(|&at| taken.insert(at));
        }
    }
    for it in &mut matches {
        it.is_ambiguous |= it.index.is_some_and(|at| histories[at].is_ambiguous);
    }
    matches
}
