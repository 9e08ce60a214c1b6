//! Gives columns the names of the writer's fields that they are resolved to, and lists the others.

use std::collections::HashSet;

use leat_plan::Mapping;
use leat_schema::InvalidPayload;
use leat_schema::avro::{Kind, NodeId, Record, Schema};
use leat_values::expr::shorten;
use leat_values::value::Type;

use super::resolve::{Pair, Resolver};
use crate::schema::Lineage;
use crate::schema::alignment::{UnreadFields, path_of};
use crate::schema::avro::names::NameIndex;
use crate::schema::avro::types::{Budget, map_entry, value_branches};

pub(in crate::schema) fn align(
    writer: &Schema,
    reader: &Schema,
    lineage: Option<&Lineage>,
    columns: &mut [(String, Type)],
    mapping: Mapping,
) -> UnreadFields {
    let resolver = Resolver::new(writer, reader, lineage);
    let mut aligner = Aligner { resolver, mapping, budget: Budget::new(), unread: UnreadFields::default() };
    let root = Pair { writer: writer.root(), reader: Some(reader.root()) };
    let has_field =
        |schema: &Schema, name: &str| NameIndex::of_branch_fields(schema, schema.root(), mapping).find(name).is_some();
    let is_whole = matches!(&*columns, [(name, data_type)] if mapping.is_unwrapped
        && (matches!(data_type, Type::Struct(_)) || !(has_field(writer, name) || has_field(reader, name))));
    // A schema that exceeds the budget has no reader either, which reports that.
    _ = if is_whole { aligner.value(root, &mut columns[0].1, "") } else { aligner.row(root, columns, "") };
    aligner.unread
}

struct Aligner<'a> {
    resolver: Resolver<'a>,
    mapping: Mapping,
    budget: Budget,
    unread: UnreadFields,
}

impl<'a> Aligner<'a> {
    fn value(&mut self, pair: Pair, data_type: &mut Type, path: &str) -> Result<(), InvalidPayload> {
        let (writer, reader) = (self.resolver.writer, self.resolver.reader);
        let is_map = matches!(data_type, Type::Map(..));
        let item_type = match data_type {
            Type::Struct(fields) => return self.row(pair, fields, path),
            Type::String => return self.text(pair, path),
            Type::Array(item) | Type::Map(_, item) => &mut **item,
            _ => return Ok(()),
        };
        for branch in self.resolver.branches(pair, &mut self.budget)? {
            let kind = &writer[branch.writer].kind;
            let (Kind::Array(item) | Kind::Map(item)) = kind else { continue };
            let mut item = self.resolver.items(branch, *item);
            if let (true, Kind::Array(_), Some((_, value))) = (is_map, kind, map_entry(&writer[item.writer])) {
                item = Pair { writer: value, reader: item.reader.and_then(|id| Some(map_entry(&reader[id])?.1)) };
            }
            self.value(item, item_type, path)?;
        }
        Ok(())
    }

    /// The columns stand for the branches of a union, or else for the fields of its records.
    fn row(&mut self, pair: Pair, columns: &mut [(String, Type)], path: &str) -> Result<(), InvalidPayload> {
        let (writer, reader, mapping) = (self.resolver.writer, self.resolver.reader, self.mapping);
        let branches_of = |schema: &Schema, id: NodeId| -> Vec<Option<NodeId>> {
            let (names, is_union) = (NameIndex::of_branches(schema, id, mapping), value_branches(schema, id).len() > 1);
            columns.iter().map(|it| names.find(&it.0).filter(|_| is_union).map(|at| schema.branches(&id)[at])).collect()
        };
        let in_writer = branches_of(writer, pair.writer);
        let in_reader = pair.reader.map(|id| branches_of(reader, id)).unwrap_or_default();
        let has_one_branch = value_branches(writer, pair.writer).len() == 1;
        for branch in self.resolver.branches(pair, &mut self.budget)? {
            self.budget.spend_on(&writer[branch.writer])?;
            let whole = in_reader.iter().position(|it| it.is_some() && *it == branch.reader);
            if let Some(at) = whole.or_else(|| in_writer.iter().position(|it| *it == Some(branch.writer))) {
                let (name, data_type) = &mut columns[at];
                self.value(branch, data_type, &path_of(path, name))?;
            } else if let (Kind::Record(record), Some(_)) = (&writer[branch.writer].kind, branch.reader) {
                // Several records can have different names for one column.
                let mut copy = columns.to_vec();
                self.record(branch, record, if has_one_branch { &mut *columns } else { &mut copy[..] }, path)?;
            } else if let (Kind::Record(record), true) = (&writer[branch.writer].kind, has_one_branch) {
                self.record(branch, record, columns, path)?;
            }
        }
        Ok(())
    }

    fn record(
        &mut self,
        pair: Pair,
        record: &'a Record,
        columns: &mut [(String, Type)],
        path: &str,
    ) -> Result<(), InvalidPayload> {
        let names: Vec<&str> = columns.iter().map(|it| it.0.as_str()).collect();
        let sources = self.resolver.columns(pair, record, &names, self.mapping, &mut self.budget)?;
        let mut is_read = vec![false; record.fields.len()];
        for ((name, data_type), (source, declared)) in columns.iter_mut().zip(sources) {
            let Some(index) = source.index else { continue };
            let field = &record.fields[index];
            is_read[index] = true;
            if declared.is_some_and(|it| it.name != field.name) {
                name.clone_from(&field.name);
            }
            let pair = Pair { writer: field.node, reader: declared.map(|it| it.node) };
            self.value(pair, data_type, &path_of(path, &shorten(&field.name)))?;
        }
        for (field, _) in record.fields.iter().zip(is_read).filter(|(_, is_read)| !is_read) {
            self.unread.add(path_of(path, &shorten(&field.name)));
        }
        Ok(())
    }

    /// JSON text has the fields of the reader's records, which may be recursive.
    fn text(&mut self, root: Pair, path: &str) -> Result<(), InvalidPayload> {
        let (writer, mut pending, mut visited) = (self.resolver.writer, vec![root], HashSet::new());
        while let Some(pair) = pending.pop() {
            for branch in self.resolver.branches(pair, &mut self.budget)?.into_iter().filter(|it| visited.insert(*it)) {
                self.budget.spend_on(&writer[branch.writer])?;
                match (&writer[branch.writer].kind, self.resolver.record(branch)) {
                    (Kind::Array(item) | Kind::Map(item), _) => pending.push(self.resolver.items(branch, *item)),
                    (Kind::Record(record), Some(reader)) => {
                        let sources = self.resolver.fields(record, reader, &mut self.budget)?;
                        let targets = super::renames::invert(&sources, record.fields.len());
                        for (field, target) in record.fields.iter().zip(targets) {
                            match target.index.map(|at| reader.fields[at].node) {
                                Some(node) => pending.push(Pair { writer: field.node, reader: Some(node) }),
                                None => self.unread.add(path_of(path, &shorten(&field.name))),
                            }
                        }
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }
}
