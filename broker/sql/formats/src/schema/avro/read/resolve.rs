//! Pairs the branches and fields of a writer's schema with those of the reader's.
//!
//! The specification's "Schema Resolution" comes first. A running pipeline also reads later versions
//! than its own, so aliases and promotions then apply in the other direction too, as do the aliases
//! of the versions in between.

use std::collections::BTreeSet;
use std::iter::once;

use leat_plan::Mapping;
use leat_schema::InvalidPayload;
use leat_schema::avro::{Field, Kind, Name, NodeId, Record, Schema};

use super::renames::{FieldMatch, follow, invert};
use crate::schema::Lineage;
use crate::schema::avro::names::{NameIndex, simple_name};
use crate::schema::avro::types::{Budget, value_branches};

/// How many comparisons of names count as one unit of the [`Budget`].
const COMPARISONS_PER_UNIT: usize = 64;

/// A type of the writer, and the type that the reader's schema has in its place.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Pair {
    pub(super) writer: NodeId,
    pub(super) reader: Option<NodeId>,
}

pub(super) struct Resolver<'a> {
    pub(super) writer: &'a Schema,
    pub(super) reader: &'a Schema,
    pub(super) is_writer_newer: bool,
    /// Whether it is known which of the two is newer.
    has_lineage: bool,
    /// The named types of each version in between, from the writer's to the reader's.
    between: Vec<Vec<(&'a Name, &'a Kind)>>,
}

impl<'a> Resolver<'a> {
    pub(super) fn new(writer: &'a Schema, reader: &'a Schema, lineage: Option<&'a Lineage>) -> Resolver<'a> {
        let mut between = Vec::new();
        for version in lineage.into_iter().flat_map(|it| &it.between) {
            let leat_schema::Schema::Avro(version) = &**version else { continue };
            between.push(named_types(version));
        }
        // The history of a type that never has an alias changes no result.
        let ends = Vec::from_iter([writer, reader].into_iter().filter(|_| !between.is_empty()).map(named_types));
        let aliased = between.iter().chain(&ends).flatten().filter(|it| has_aliases(it.0, it.1));
        let aliased: BTreeSet<&'a str> = aliased.flat_map(|it| type_names(it.0)).collect();
        between.iter_mut().for_each(|types| types.retain(|it| aliased.contains(it.0.simple())));
        let is_writer_newer = lineage.is_some_and(|it| it.is_writer_newer);
        Resolver { writer, reader, is_writer_newer, has_lineage: lineage.is_some(), between }
    }

    /// The reader's type, if it is a record.
    pub(super) fn record(&self, pair: Pair) -> Option<&'a Record> {
        let reader = self.reader;
        if let Kind::Record(record) = &reader[pair.reader?].kind { Some(record) } else { None }
    }

    /// The pair for `item`, which is that of the writer's array or map.
    pub(super) fn items(&self, pair: Pair, item: NodeId) -> Pair {
        let reader = match (&self.writer[pair.writer].kind, pair.reader.map(|id| &self.reader[id].kind)) {
            (Kind::Array(_), Some(Kind::Array(item))) | (Kind::Map(_), Some(Kind::Map(item))) => Some(*item),
            _ => None,
        };
        Pair { writer: item, reader }
    }

    /// The pair for each of the writer's branches.
    pub(super) fn branches(&self, pair: Pair, budget: &mut Budget) -> Result<Vec<Pair>, InvalidPayload> {
        let branches = self.writer.branches(&pair.writer);
        let mut pairs: Vec<_> = branches.iter().map(|&writer| Pair { writer, reader: None }).collect();
        let Some(reader) = pair.reader else { return Ok(pairs) };
        let (written, read) = (value_branches(self.writer, pair.writer), value_branches(self.reader, reader));
        if let (&[(index, _)], &[(_, only)]) = (&written[..], &read[..]) {
            pairs[index].reader = Some(only);
            return Ok(pairs);
        }
        let all: Vec<NodeId> = read.iter().map(|&(_, id)| id).collect();
        let names = all.iter().map(|&id| 1 + self.reader[id].kind.name().map_or(0, |name| name.aliases().len()));
        budget.spend(written.len() * names.sum::<usize>() / COMPARISONS_PER_UNIT)?;
        let find =
            |ids: &[NodeId], test: &dyn Fn(&Kind) -> bool| ids.iter().copied().find(|&id| test(&self.reader[id].kind));
        for &(index, id) in &written {
            pairs[index].reader = find(&all, &|other| identity(other) == identity(&self.writer[id].kind));
        }
        let free: Vec<_> = all.iter().copied().filter(|&id| pairs.iter().all(|it| it.reader != Some(id))).collect();
        for pair in pairs.iter_mut().filter(|pair| pair.reader.is_none()) {
            let kind = &self.writer[pair.writer].kind;
            let Some(name) = kind.name() else {
                pair.reader = find(&all, &|it| promotes(kind, it)).or_else(|| find(&free, &|it| promotes(it, kind)));
                continue;
            };
            let (names, _) = self.history(name, budget)?;
            let find_named = |ids: &[NodeId], test: &dyn Fn(&Name) -> bool| {
                find(ids, &|other| other.keyword() == kind.keyword() && other.name().is_some_and(test))
            };
            pair.reader = find_named(&all, &|other| other.aliases().iter().any(|alias| alias == name.full()))
                .or_else(|| find_named(&free, &|other| other.simple() == name.simple()))
                .or_else(|| find_named(&free, &|other| type_names(other).any(|it| names.contains(it))));
        }
        Ok(pairs)
    }

    /// Whether two named types are versions of each other.
    pub(super) fn are_related(
        &self,
        writer: &'a Name,
        reader: &Name,
        budget: &mut Budget,
    ) -> Result<bool, InvalidPayload> {
        let (names, _) = self.history(writer, budget)?;
        Ok(type_names(reader).any(|name| names.contains(name)))
    }

    /// The writer's field for each of the reader's.
    pub(super) fn fields(
        &self,
        writer: &'a Record,
        reader: &Record,
        budget: &mut Budget,
    ) -> Result<Vec<FieldMatch>, InvalidPayload> {
        let mut between = if std::ptr::eq(writer, reader) { Vec::new() } else { self.history(&writer.name, budget)?.1 };
        let mut aliases: Vec<usize> = Vec::new();
        for version in between.iter().copied().chain([writer, reader]) {
            aliases.extend(version.fields.iter().map(|it| it.aliases.len()));
            budget.spend((writer.fields.len() + reader.fields.len() + version.fields.len()) / COMPARISONS_PER_UNIT)?;
        }
        // Each alias can lead to a field whose aliases are compared in turn.
        budget
            .spend(aliases.iter().sum::<usize>() * aliases.iter().copied().max().unwrap_or(0) / COMPARISONS_PER_UNIT)?;
        let mut sources = if self.is_writer_newer {
            between.reverse();
            invert(&follow(reader, &between, writer), reader.fields.len())
        } else {
            follow(writer, &between, reader)
        };
        // Other consumers apply only the reader's aliases, and so may read the field of the same name.
        let reused = if self.has_lineage { BTreeSet::new() } else { &reused_names(writer) - &reused_names(reader) };
        for ((source, direct), field) in sources.iter_mut().zip(follow(writer, &[], reader)).zip(&reader.fields) {
            let is_by_name = direct.index.is_some() && direct.index == writer.position(&field.name);
            source.is_ambiguous |= is_by_name && (source.index != direct.index || reused.contains(field.name.as_str()));
        }
        Ok(sources)
    }

    /// For each column, its field in the writer's `record` and in the reader's. It is looked up in the
    /// writer's only if the reader's gives none.
    pub(super) fn columns(
        &self,
        pair: Pair,
        record: &'a Record,
        columns: &[&str],
        mapping: Mapping,
        budget: &mut Budget,
    ) -> Result<Vec<(FieldMatch, Option<&'a Field>)>, InvalidPayload> {
        let reader = self.record(pair);
        let sources = reader.map(|it| self.fields(record, it, budget)).transpose()?.unwrap_or_default();
        let taken: BTreeSet<usize> = sources.iter().filter_map(|it| it.index).collect();
        let reader = reader.map(|it| (it, NameIndex::of_fields(it, mapping)));
        let (names, reused) = (NameIndex::of_fields(record, mapping), reused_names(record));
        let mut matches = Vec::new();
        for column in columns {
            let index = names.find(column);
            matches.push(match reader.as_ref().and_then(|(it, names)| Some((*it, names.find(column)?))) {
                Some((reader, at)) => {
                    let source = sources[at];
                    let by_name = index.filter(|index| !source.is_ambiguous && !taken.contains(index));
                    // An alias counts only if the reader's field has not taken that name since.
                    let by_name =
                        by_name.filter(|&index| !record.fields[index].aliases.contains(&reader.fields[at].name));
                    (FieldMatch { index: source.index.or(by_name), ..source }, Some(&reader.fields[at]))
                }
                None => {
                    let is_reused = index.is_some_and(|at| reused.contains(record.fields[at].name.as_str()));
                    (FieldMatch { index, is_ambiguous: mapping.resolves && is_reused }, None)
                }
            });
        }
        Ok(matches)
    }

    /// The simple names that a type of the writer has on the way to the reader, and its records there.
    fn history(
        &self,
        name: &'a Name,
        budget: &mut Budget,
    ) -> Result<(BTreeSet<&'a str>, Vec<&'a Record>), InvalidPayload> {
        let (mut names, mut records) = (type_names(name).collect::<BTreeSet<_>>(), Vec::new());
        let (mut comparisons, mut current) = (names.len(), name);
        for types in &self.between {
            comparisons += types.iter().map(|it| 1 + it.0.aliases().len()).sum::<usize>();
            let same = types.iter().find(|it| it.0.full() == current.full());
            let related = || types.iter().find(|it| type_names(it.0).any(|name| names.contains(name)));
            let Some(&(other, kind)) = same.or_else(related) else { continue };
            names.extend(type_names(other));
            current = other;
            if let Kind::Record(record) = kind {
                records.push(&**record);
            }
        }
        budget.spend(comparisons / COMPARISONS_PER_UNIT)?;
        Ok((names, records))
    }
}

fn identity(kind: &Kind) -> (&str, Option<&str>) {
    (kind.keyword(), kind.name().map(Name::full))
}

fn type_names(name: &Name) -> impl Iterator<Item = &str> {
    once(name.simple()).chain(name.aliases().iter().map(|alias| simple_name(alias)))
}

fn named_types(schema: &Schema) -> Vec<(&Name, &Kind)> {
    schema.nodes().iter().filter_map(|node| Some((node.kind.name()?, &node.kind))).collect()
}

fn has_aliases(name: &Name, kind: &Kind) -> bool {
    !name.aliases().is_empty() || matches!(kind, Kind::Record(it) if it.fields.iter().any(|it| !it.aliases.is_empty()))
}

/// The names of fields that are also aliases of other fields.
fn reused_names(record: &Record) -> BTreeSet<&str> {
    let aliases = record.fields.iter().flat_map(|field| field.aliases.iter().filter(move |it| **it != field.name));
    aliases.map(String::as_str).filter(|it| record.position(it).is_some()).collect()
}

fn promotes(from: &Kind, to: &Kind) -> bool {
    matches!(
        (from, to),
        (Kind::Int, Kind::Long)
            | (Kind::Int | Kind::Long, Kind::Float | Kind::Double)
            | (Kind::Float, Kind::Double)
            | (Kind::String, Kind::Bytes)
            | (Kind::Bytes, Kind::String)
    )
}
