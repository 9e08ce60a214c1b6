//! The changes that Confluent's registry rejects between two Protobuf schemas.
//!
//! Messages correspond by name and fields by number. Each pair of messages is compared once, from a
//! queue, so recursive and long chains of types need neither stack nor exponential time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::Schema;
use super::types::{Field, Kind, Label, Message, Types};
use crate::Incompatibility;
use crate::limits::INCOMPATIBILITIES_MAX;

const NEW_NUMBER: &str = "keep the type, or give the field a new number";

pub(super) fn compare(reader: &Schema, writer: &Schema) -> Vec<Incompatibility> {
    let (queue, seen, found) = Default::default();
    let mut comparison = Comparison { reader: &reader.types, writer: &writer.types, queue, seen, found };
    if reader.package != writer.package {
        let (reader, writer) = (&reader.package, &writer.package);
        let reason =
            format!("the reader's package is \"{reader}\", and the writer's is \"{writer}\": keep the package");
        comparison.report("PACKAGE_CHANGED", "", reason);
    }
    comparison.declarations(&reader.top_level.messages, &writer.top_level.messages);
    while comparison.found.len() < INCOMPATIBILITIES_MAX
        && let Some((reader, writer)) = comparison.queue.pop_front()
    {
        let (reader, writer) = (comparison.reader.message(reader), comparison.writer.message(writer));
        comparison.fields(reader, writer);
        comparison.oneofs(reader, writer);
        comparison.declarations(&reader.nested, &writer.nested);
    }
    comparison.found
}

struct Comparison<'a> {
    reader: &'a Types,
    writer: &'a Types,
    /// The indexes of the reader's and of the writer's message.
    queue: VecDeque<(usize, usize)>,
    seen: BTreeSet<(usize, usize)>,
    found: Vec<Incompatibility>,
}

impl Comparison<'_> {
    fn report(&mut self, kind: &'static str, path: &str, reason: String) {
        if self.found.len() < INCOMPATIBILITIES_MAX {
            self.found.push(Incompatibility { kind, path: path.to_owned(), reason });
        }
    }

    fn enqueue(&mut self, reader: usize, writer: usize) {
        if self.seen.insert((reader, writer)) {
            self.queue.push_back((reader, writer));
        }
    }

    fn declarations(&mut self, readers: &[usize], writers: &[usize]) {
        let (reader_types, writer_types) = (self.reader, self.writer);
        let by_name: BTreeMap<_, _> = readers.iter().map(|&it| (&reader_types.message(it).local_name, it)).collect();
        for &index in writers {
            let writer = writer_types.message(index);
            match by_name.get(&writer.local_name) {
                // The fields that are maps compare their entries.
                _ if writer.is_map_entry => {}
                Some(&reader) => self.enqueue(reader, index),
                None => {
                    let reason = "only the writer has this message, and a record can be of any message: keep it";
                    self.report("MESSAGE_REMOVED", &writer.local_name, reason.to_owned());
                }
            }
        }
    }

    fn fields(&mut self, reader: &Message, writer: &Message) {
        let path = |field: &Field| format!("{}.{}", reader.local_name, field.name);
        // A oneof can be removed as a whole.
        let reader_oneofs: BTreeSet<&String> = reader.oneofs.iter().collect();
        let mut remains: Vec<bool> = writer.oneofs.iter().map(|name| reader_oneofs.contains(name)).collect();
        for field in writer.fields.iter().filter(|field| reader.field_numbered(field.number).is_some()) {
            field.oneof.into_iter().for_each(|oneof| remains[oneof] = true);
        }
        for field in &writer.fields {
            let number = field.number;
            match (reader.field_numbered(number), field.oneof) {
                (Some(read), _) => self.field(&path(read), read, field),
                (None, Some(oneof)) if remains[oneof] => {
                    let oneof = &writer.oneofs[oneof];
                    let reason = format!(
                        "only the writer has field {number} in oneof {oneof}, so the reader would take the oneof for \
                         unset: keep the field"
                    );
                    self.report("ONEOF_FIELD_REMOVED", &path(field), reason);
                }
                (None, _) if field.label == Label::Required => {
                    let reason =
                        format!("only the writer has the required field {number}: have it in both, or optional");
                    self.report("REQUIRED_FIELD_REMOVED", &path(field), reason);
                }
                (None, _) => {}
            }
        }
        for field in reader.fields.iter().filter(|field| field.label == Label::Required) {
            if writer.field_numbered(field.number).is_none() {
                let reason =
                    format!("the reader requires field {}, which the writer lacks: make it optional", field.number);
                self.report("REQUIRED_FIELD_ADDED", &path(field), reason);
            }
        }
    }

    /// Fields that the writer can set together must not be in one oneof of the reader.
    fn oneofs(&mut self, reader: &Message, writer: &Message) {
        let mut members = vec![Vec::new(); reader.oneofs.len()];
        for field in &reader.fields {
            if let (Some(oneof), Some(written)) = (field.oneof, writer.field_numbered(field.number)) {
                members[oneof].push(written);
            }
        }
        for (name, members) in reader.oneofs.iter().zip(members) {
            let Some((first, others)) = members.split_first() else { continue };
            let Some(other) = others.iter().find(|it| it.oneof.is_none() || it.oneof != first.oneof) else { continue };
            let kind = match members.iter().filter(|field| field.oneof.is_none()).count() {
                0 | 1 => "FIELD_MOVED_TO_EXISTING_ONEOF",
                _ => "MULTIPLE_FIELDS_MOVED_TO_ONEOF",
            };
            let reason = format!(
                "the writer can set both {} and {}, and the reader would keep only one: do not put them into one oneof",
                first.name, other.name
            );
            self.report(kind, &format!("{}.{name}", reader.local_name), reason);
        }
    }

    fn field(&mut self, path: &str, reader: &Field, writer: &Field) {
        let (reader_types, writer_types) = (self.reader, self.writer);
        let entries = (reader_types.map_entry(reader), writer_types.map_entry(writer));
        if let (Some(reader), Some(writer)) = entries {
            for (reader, writer) in reader.fields.iter().zip(&writer.fields) {
                self.value(&format!("{path}.{}", reader.name), reader, writer, false);
            }
        } else {
            self.value(path, reader, writer, entries.0.is_some() || entries.1.is_some());
        }
    }

    fn value(&mut self, path: &str, reader: &Field, writer: &Field, is_one_a_map: bool) {
        let is_group = |field: &Field| matches!(field.kind, Kind::Group(_));
        let has_labels = reader.label != Label::None && writer.label != Label::None;
        let (kind, remedy) = match (reader.kind.message(), writer.kind.message()) {
            _ if is_one_a_map || is_group(reader) != is_group(writer) => ("FIELD_KIND_CHANGED", NEW_NUMBER),
            (Some(_), None) | (None, Some(_)) => ("FIELD_KIND_CHANGED", NEW_NUMBER),
            (Some(read), Some(written)) => {
                if self.reader.message(read).local_name == self.writer.message(written).local_name {
                    return self.enqueue(read, written);
                }
                ("FIELD_NAMED_TYPE_CHANGED", NEW_NUMBER)
            }
            (None, None) if !reader.kind.can_read(writer.kind) => ("FIELD_SCALAR_KIND_CHANGED", NEW_NUMBER),
            (None, None) if has_labels && reader.label != writer.label && reader.kind.is_packable() => {
                ("FIELD_NUMERIC_LABEL_CHANGED", "keep the label, or give the field a new number")
            }
            (None, None) => return,
        };
        let (number, read, written) = (reader.number, describe(self.reader, reader), describe(self.writer, writer));
        self.report(
            kind,
            path,
            format!("field {number} is {read} for the reader, and {written} for the writer: {remedy}"),
        );
    }
}

fn describe(types: &Types, field: &Field) -> String {
    if let Some([key, value]) = types.map_entry(field).map(|entry| &entry.fields[..]) {
        return format!("map<{}, {}>", types.name_of(key.kind), types.name_of(value.kind));
    }
    let label = match field.label {
        Label::None => "",
        Label::Optional => "optional ",
        Label::Required => "required ",
        Label::Repeated => "repeated ",
    };
    let group = if matches!(field.kind, Kind::Group(_)) { "group " } else { "" };
    format!("{label}{group}{}", types.name_of(field.kind))
}
