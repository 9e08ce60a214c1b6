//! Pairs the branches and fields of a writer's schema with those of the reader's.
//!
//! The specification's "Schema Resolution" comes first. A running pipeline also reads later versions
//! than its own, so aliases and promotions then apply in the other direction too, as do the aliases
//! of the versions in between.

use std::collections::BTreeSet;
use std::iter::once;

use leat_schema::InvalidPayload;
use leat_schema::avro::{Field, Kind, Name, NodeId, Record, Schema};

use crate::format::schema::Lineage;
use crate::format::schema::avro::names::simple_name;
use crate::format::schema::avro::types::{Budget, value_branches};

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
    /// The types with aliases in the versions in between, each with its fields that have aliases.
    renamed: Vec<(&'a Name, Vec<&'a Field>)>,
}

impl<'a> Resolver<'a> {
    pub(super) fn new(writer: &'a Schema, reader: &'a Schema, lineage: Option<&'a Lineage>) -> Resolver<'a> {
        let mut renamed = Vec::new();
        for version in lineage.into_iter().flat_map(|it| &it.between) {
            let leat_schema::Schema::Avro(version) = &**version else { continue };
            for node in version.nodes() {
                let fields: Vec<_> = match &node.kind {
                    Kind::Record(record) => record.fields.iter().filter(|it| !it.aliases.is_empty()).collect(),
                    _ => Vec::new(),
                };
                let name = node.kind.name().filter(|name| !name.aliases().is_empty() || !fields.is_empty());
                renamed.extend(name.map(|name| (name, fields)));
            }
        }
        Resolver { writer, reader, is_writer_newer: lineage.is_some_and(|it| it.is_writer_newer), renamed }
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

    /// The index of the writer's field for each of the reader's.
    pub(super) fn fields(
        &self,
        writer: &'a Record,
        reader: &Record,
        budget: &mut Budget,
    ) -> Result<Vec<Option<usize>>, InvalidPayload> {
        let source = |field: &Field| {
            let is_free = |alias: &&String| field.default.is_none() || reader.field(alias).is_none();
            writer
                .position(&field.name)
                .or_else(|| field.aliases.iter().filter(is_free).find_map(|it| writer.position(it)))
        };
        let mut sources: Vec<_> = reader.fields.iter().map(source).collect();
        // An alias renames the writer's field, so a new field with its earlier name has its default.
        for (index, field) in reader.fields.iter().enumerate() {
            let alias = sources[index].map(|at: usize| &writer.fields[at].name).filter(|name| **name != field.name);
            if let Some(other) = alias.and_then(|name| reader.position(name))
                && reader.fields[other].default.is_some()
            {
                sources[other] = None;
            }
        }
        if sources.iter().all(Option::is_some) {
            return Ok(sources);
        }
        let (_, renamed) = self.history(&writer.name, budget)?;
        let taken: BTreeSet<usize> = sources.iter().flatten().copied().collect();
        let comparisons: usize = renamed.iter().copied().chain(&reader.fields).map(|it| 1 + it.aliases.len()).sum();
        for (index, field) in writer.fields.iter().enumerate().filter(|(index, _)| !taken.contains(index)) {
            budget.spend(comparisons / COMPARISONS_PER_UNIT)?;
            let mut names: BTreeSet<&str> = field_names(field).collect();
            for &other in &renamed {
                if field_names(other).any(|name| names.contains(name)) {
                    names.extend(field_names(other));
                }
            }
            let mut missing = sources.iter_mut().zip(&reader.fields).filter(|(source, _)| source.is_none());
            if let Some((source, _)) = missing.find(|(_, other)| field_names(other).any(|name| names.contains(name))) {
                *source = Some(index);
            }
        }
        Ok(sources)
    }

    /// The simple names that a type of the writer has on the way to the reader, and its renamed fields.
    fn history(
        &self,
        name: &'a Name,
        budget: &mut Budget,
    ) -> Result<(BTreeSet<&'a str>, Vec<&'a Field>), InvalidPayload> {
        let (mut names, mut fields) = (type_names(name).collect::<BTreeSet<_>>(), Vec::new());
        let mut comparisons = names.len();
        for &(other, ref renamed) in &self.renamed {
            comparisons += 1 + other.aliases().len();
            if type_names(other).any(|name| names.contains(name)) {
                names.extend(type_names(other));
                fields.extend_from_slice(renamed);
            }
        }
        budget.spend((comparisons + fields.len()) / COMPARISONS_PER_UNIT)?;
        Ok((names, fields))
    }
}

fn identity(kind: &Kind) -> (&str, Option<&str>) {
    (kind.keyword(), kind.name().map(Name::full))
}

fn type_names(name: &Name) -> impl Iterator<Item = &str> {
    once(name.simple()).chain(name.aliases().iter().map(|alias| simple_name(alias)))
}

fn field_names(field: &Field) -> impl Iterator<Item = &str> {
    once(&field.name).chain(&field.aliases).map(String::as_str)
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
