//! Finds the columns that a schema has fields for, to choose among the versions of a subject.
//!
//! Recursion follows the columns' types, so a recursive schema does not extend it.

use std::collections::{BTreeMap, BTreeSet};

use leat_schema::avro::{self, Kind, NodeId};
use leat_schema::protobuf::{Message, Types};
use leat_schema::{Schema, protobuf};
use leat_values::value::Type;

use super::avro::{column_name, qualified_branch_name};
use super::message_indexes;
use super::protobuf::NAME_PARAMETER;

/// The most messages of a Protobuf file that are compared with the columns.
const MESSAGES_MAX: usize = 1_000;

/// The columns and nested fields that a schema names.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Fit {
    /// Each path, with its number in Protobuf.
    paths: BTreeMap<Vec<String>, Option<u32>>,
    /// The numbers of the Protobuf fields that no column names, after the path of their message.
    other_numbers: BTreeSet<(Vec<String>, u32)>,
    /// The paths that are aliases of Avro fields with other names.
    aliases: BTreeSet<Vec<String>>,
}

impl Fit {
    /// The fit of the message with this name, or else of the best one. `payload` is the type of the
    /// whole key or value.
    pub fn of(schema: &Schema, full_name: Option<&str>, payload: &Type) -> Fit {
        Fit::of_each_type(schema, full_name, payload).into_iter().rev().max_by_key(Fit::count).unwrap_or_default()
    }

    /// One fit for each message that records can have; one in all for Avro, and none for JSON.
    pub fn of_each_type(schema: &Schema, full_name: Option<&str>, payload: &Type) -> Vec<Fit> {
        match schema {
            Schema::Avro(schema) => {
                let mut fit = Fit::default();
                fit.add_avro(schema, &[schema.root()], payload, &[]);
                vec![fit]
            }
            Schema::Protobuf(file) => {
                let fit = |message| {
                    let mut fit = Fit::default();
                    fit.add_protobuf(file.types(), message, payload, &[]);
                    fit
                };
                messages(file, full_name).into_iter().map(fit).collect()
            }
            Schema::Json(_) => Vec::new(),
        }
    }

    /// The number of columns and nested fields.
    pub fn count(&self) -> usize {
        self.paths.len()
    }

    pub fn contains(&self, path: &[String]) -> bool {
        self.paths.contains_key(path)
    }

    /// Whether no schema can name more of this type.
    pub fn is_complete(&self, payload: &Type) -> bool {
        self.count() >= field_count(payload)
    }

    /// Whether it has more than `other`, and everything of that with the same meaning.
    pub fn extends(&self, other: &Fit) -> bool {
        self.count() > other.count() && other.paths.iter().all(|(path, number)| self.paths.get(path) == Some(number))
    }

    /// The names that `other` lacks, except those of Protobuf's fields.
    pub(super) fn unnumbered_beyond(&self, other: &Fit) -> Vec<&String> {
        let paths = self.paths.iter().filter(|(path, number)| number.is_none() && !other.contains(path));
        paths.filter_map(|(path, _)| path.last()).collect()
    }

    /// Whether a name has another number in `other`.
    pub fn renumbers(&self, other: &Fit) -> bool {
        other.paths.iter().any(|(path, number)| self.paths.get(path).is_some_and(|own| own != number))
    }

    /// Whether a column of `other` has become the alias of an Avro field.
    pub fn adds_alias_for(&self, other: &Fit) -> bool {
        self.aliases.difference(&other.aliases).any(|path| other.contains(path))
    }

    /// Whether a column of `other` is a Protobuf field with another name here.
    pub fn renames(&self, other: &Fit) -> bool {
        other.paths.iter().filter(|(path, _)| !self.contains(path)).any(|(path, number)| {
            let parent = path[..path.len() - 1].to_vec();
            number.is_some_and(|number| self.other_numbers.contains(&(parent, number)))
        })
    }

    /// `nodes` are alternatives, since several records of a union can have a field of one name.
    fn add_avro(&mut self, schema: &avro::Schema, nodes: &[NodeId], data_type: &Type, parent: &[String]) {
        let mut names = BTreeSet::new();
        let is_new = |id: &NodeId| schema[*id].kind.name().is_none_or(|name| names.insert(name.full()));
        let branches: Vec<NodeId> = nodes.iter().flat_map(|id| schema.branches(id)).copied().filter(is_new).collect();
        if let Type::Array(item) | Type::Map(_, item) = data_type {
            let items = branches.iter().filter_map(|&id| match schema[id].kind {
                Kind::Array(item) | Kind::Map(item) => Some(item),
                _ => None,
            });
            return self.add_avro(schema, &Vec::from_iter(items), item, parent);
        }
        let Type::Struct(columns) = data_type else { return };
        let is_union = branches.iter().filter(|&&id| !matches!(schema[id].kind, Kind::Null)).count() > 1;
        for (name, data_type) in columns {
            let node_in = |&id: &NodeId| {
                let kind = &schema[id].kind;
                let field = match kind {
                    Kind::Record(it) => it
                        .field(name)
                        .or_else(|| it.fields.iter().find(|it| column_name(it).eq_ignore_ascii_case(name))),
                    _ => None,
                };
                let qualified = qualified_branch_name(&schema[id]);
                let branch_names =
                    kind.name().map_or([kind.keyword(); 3], |it| [it.simple(), it.full(), qualified.as_str()]);
                let is_branch = is_union && branch_names.iter().any(|it| it.eq_ignore_ascii_case(name));
                field.map(|field| field.node).or(is_branch.then_some(id))
            };
            let is_renamed = |field: &avro::Field| {
                !field.name.eq_ignore_ascii_case(name) && field.aliases.iter().any(|it| it.eq_ignore_ascii_case(name))
            };
            if branches
                .iter()
                .any(|&id| matches!(&schema[id].kind, Kind::Record(it) if it.fields.iter().any(is_renamed)))
            {
                self.aliases.insert([parent, std::slice::from_ref(name)].concat());
            }
            let found: Vec<NodeId> = branches.iter().filter_map(node_in).collect();
            if !found.is_empty() {
                let path = [parent, std::slice::from_ref(name)].concat();
                self.add_avro(schema, &found, data_type, &path);
                self.paths.insert(path, None);
            }
        }
    }

    fn add_protobuf(&mut self, types: &Types, message: &Message, data_type: &Type, parent: &[String]) {
        let columns = match data_type {
            Type::Struct(columns) => columns,
            Type::Array(item) => return self.add_protobuf(types, message, item, parent),
            Type::Map(_, item) => {
                if let Some(value) = message.fields.get(1).and_then(|field| types.message_of(field)) {
                    self.add_protobuf(types, value, item, parent);
                }
                return;
            }
            _ => return,
        };
        self.other_numbers.extend(message.fields.iter().map(|field| (parent.to_vec(), field.number)));
        for (name, data_type) in columns {
            let path = [parent, std::slice::from_ref(name)].concat();
            let exact =
                message.fields.iter().find(|it| it.parameter(NAME_PARAMETER).unwrap_or(&it.name) == name.as_str());
            let is_oneof = |(index, oneof): (usize, &String)| {
                oneof.eq_ignore_ascii_case(name) || format!("{oneof}_{index}").eq_ignore_ascii_case(name)
            };
            if let Some(field) = exact.or_else(|| message.fields.iter().find(|it| it.name.eq_ignore_ascii_case(name))) {
                if let Some(nested) = types.message_of(field) {
                    self.add_protobuf(types, nested, data_type, &path);
                }
                self.other_numbers.remove(&(parent.to_vec(), field.number));
                self.paths.insert(path, Some(field.number));
            } else if message.oneofs.iter().enumerate().any(is_oneof) {
                self.add_protobuf(types, message, data_type, &path);
                self.paths.insert(path, None);
            }
        }
    }
}

fn field_count(data_type: &Type) -> usize {
    match data_type {
        Type::Array(item) | Type::Map(_, item) => field_count(item),
        Type::Struct(fields) => fields.iter().map(|(_, field)| 1 + field_count(field)).sum(),
        _ => 0,
    }
}

/// The message with a name, or else all messages of a file, the outer ones first.
fn messages<'a>(file: &'a protobuf::Schema, full_name: Option<&str>) -> Vec<&'a Message> {
    if full_name.is_some() {
        return Vec::from_iter(message_indexes(file, full_name).ok().and_then(|indexes| file.message(&indexes).ok()));
    }
    let (mut found, mut parents, mut next) = (Vec::new(), vec![Vec::<u32>::new()], 0);
    while let Some(parent) = parents.get(next).cloned() {
        for index in 0..(MESSAGES_MAX - found.len()) as u32 {
            let indexes = [&parent[..], &[index]].concat();
            let Ok(message) = file.message(&indexes) else { break };
            found.push(message);
            parents.push(indexes);
        }
        next += 1;
    }
    found
}
