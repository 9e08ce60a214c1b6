//! Compiles the steps for the columns of a payload or the fields of a STRUCT. A column is looked up
//! in the reader's schema, and in the writer's only if the reader's lacks it.

use leat_schema::InvalidPayload;
use leat_schema::avro::{Kind, Record};
use leat_values::expr::shorten;

use super::compile::{Compiler, mismatch};
use super::resolve::Pair;
use super::sources::{Level, Sources};
use super::{Absent, Action, Row, Step, Value, locate};
use crate::WarningKind;
use crate::schema::ReadColumn;
use crate::schema::avro::names::{NameIndex, branch_name};
use crate::schema::avro::types::value_branches;

/// The columns of a row, by what they stand for.
struct Layout<'c> {
    level: Level,
    in_reader: Sources<'c>,
    in_writer: Sources<'c>,
    /// The columns that hold no branch, and whether they are read from fields.
    others: Vec<ReadColumn<'c>>,
    has_fields: bool,
    /// Those of `others` that no record of either schema has.
    unmatched: Vec<ReadColumn<'c>>,
    /// The reader has a single type, beside which the writer may have others.
    is_single_type: bool,
}

impl<'a> Compiler<'a> {
    /// Reads the columns from the fields of records, or from the branches that they are named for.
    pub(super) fn row(&mut self, pair: Pair, columns: &[ReadColumn<'_>], level: Level) -> Result<Row, InvalidPayload> {
        let (writer, reader) = (self.resolver.writer, self.resolver.reader);
        for &branch in writer.branches(&pair.writer) {
            self.budget.spend_on(&writer[branch])?;
            self.budget.spend(columns.len())?;
        }
        for &branch in pair.reader.iter().flat_map(|id| reader.branches(id)) {
            self.budget.spend_on(&reader[branch])?;
        }
        let pairs = self.resolver.branches(pair, &mut self.budget)?;
        let (layout, mut branches) = (self.layout(pair, &pairs, columns, level), Vec::new());
        for branch in pairs {
            let is_null = matches!(writer[branch.writer].kind, Kind::Null);
            branches.push((!is_null).then(|| self.branch(branch, &layout)));
        }
        self.check_branches(branches.iter().flatten().map(|it| it.as_ref().err()).collect())?;
        let or_fail = |error| vec![Step { name: Box::default(), action: Action::Fail(error) }];
        let mut branches: Vec<_> =
            branches.into_iter().map(|it| it.map(|steps| steps.unwrap_or_else(or_fail))).collect();
        Ok(match writer[pair.writer].kind {
            Kind::Union(_) => Row::Union(branches),
            _ => Row::Steps(branches.pop().flatten().unwrap_or_default()),
        })
    }

    fn layout<'c>(&self, pair: Pair, branches: &[Pair], columns: &[ReadColumn<'c>], level: Level) -> Layout<'c> {
        let (writer, reader, mapping) = (self.resolver.writer, self.resolver.reader, self.mapping);
        let in_reader = pair.reader.map(|id| Sources::new(reader, id, columns, level, mapping)).unwrap_or_default();
        let others = in_reader.others(columns);
        let mut unknown = others.clone();
        if let Some(id) = pair.reader.filter(|_| in_reader.has_fields) {
            let fields = NameIndex::of_branch_fields(reader, id, mapping);
            unknown.retain(|column| fields.find(column.name).is_none());
        }
        let in_writer = Sources::new(writer, pair.writer, &unknown, level, mapping);
        let may_be_fields =
            pair.reader.is_none() || (!unknown.is_empty() && (level == Level::Payload || !in_reader.has_branches()));
        let has_fields = unknown.len() < others.len() || (in_writer.has_fields && may_be_fields);
        let (mut unmatched, fields) =
            (in_writer.others(&unknown), NameIndex::of_branch_fields(writer, pair.writer, mapping));
        unmatched.retain(|column| mapping.resolves && !(has_fields && fields.find(column.name).is_some()));
        let is_single_type = pair.reader.is_some_and(|id| value_branches(reader, id).len() == 1)
            && branches.iter().any(|branch| branch.reader.is_some());
        Layout { level, others: in_writer.others(&others), in_reader, in_writer, has_fields, unmatched, is_single_type }
    }

    fn branch(&mut self, pair: Pair, layout: &Layout<'_>) -> Result<Vec<Step>, InvalidPayload> {
        let writer = self.resolver.writer;
        let (node, is_payload) = (&writer[pair.writer], layout.level == Level::Payload);
        let whole = [layout.in_reader.of_branch(pair.reader), layout.in_writer.of_branch(Some(pair.writer))].concat();
        // Its fields may have the names of the reader's, but a debit is not a credit.
        let is_other_type = pair.reader.is_none() && layout.is_single_type;
        if is_other_type && is_payload {
            return Err(InvalidPayload::new(format!(
                "the source was declared without Avro's {node}: declare it again with CREATE OR REPLACE"
            )));
        }
        let mut absent = Absent::default();
        if pair.reader.is_none() && whole.is_empty() && (is_other_type || layout.in_reader.has_branches()) {
            absent.warnings.push(match is_payload {
                true => self.warnings.counter(WarningKind::OtherRecordType, branch_name(node)),
                false => self.counter(WarningKind::UnmatchedValue, None),
            });
        }
        absent
            .warnings
            .extend(layout.unmatched.iter().map(|it| self.counter(WarningKind::UnmatchedColumn, Some(it.name))));
        let mut steps = match &node.kind {
            _ if is_other_type || !layout.has_fields => self.steps(branch_name(node), pair, &whole)?,
            Kind::Record(record) => {
                let mut steps = Vec::new();
                for column in &whole {
                    steps.push(self.step(branch_name(node), pair, column, Action::Peek)?);
                }
                steps.extend(self.record(pair, record, &layout.others, &mut absent)?);
                steps
            }
            _ => return Err(mismatch(if is_payload { "a record" } else { "a STRUCT" }, node)),
        };
        if !absent.defaults.is_empty() || !absent.warnings.is_empty() {
            steps.push(Step { name: Box::default(), action: Action::Fill(absent) });
        }
        Ok(steps)
    }

    /// Reads the fields of a record into their columns, and adds the columns without one to `absent`.
    fn record(
        &mut self,
        pair: Pair,
        record: &'a Record,
        columns: &[ReadColumn<'_>],
        absent: &mut Absent,
    ) -> Result<Vec<Step>, InvalidPayload> {
        let names: Vec<&str> = columns.iter().map(|it| it.name).collect();
        let sources = self.resolver.columns(pair, record, &names, self.mapping, &mut self.budget)?;
        let mut by_field = vec![Vec::new(); record.fields.len()];
        for (column, (source, declared)) in columns.iter().zip(sources) {
            if source.is_ambiguous {
                absent.warnings.push(self.counter(WarningKind::AmbiguousField, Some(column.name)));
            }
            match (source.index, declared) {
                (Some(index), field) => by_field[index].push((column, field.map(|it| it.node))),
                (None, Some(field)) => {
                    let default = self.default(field, |compiler, pair| compiler.value(pair, column.data_type))?;
                    absent.warnings.extend(self.absence_counter(column.name, default.is_some()));
                    absent.defaults.extend(default.map(|it| (column.slot, it)));
                }
                (None, None) => {}
            }
        }
        let mut steps = Vec::new();
        for (field, columns) in record.fields.iter().zip(by_field) {
            if columns.is_empty() {
                steps.extend(self.steps(&field.name, Pair { writer: field.node, reader: None }, &[])?);
            }
            for (index, &(column, reader)) in columns.iter().enumerate() {
                let action = if index + 1 == columns.len() { Action::Read } else { Action::Peek };
                steps.push(self.step(&field.name, Pair { writer: field.node, reader }, column, action)?);
            }
        }
        Ok(steps)
    }

    /// The steps that read one value into each of the columns, or skip it if there are none.
    pub(super) fn steps(
        &mut self,
        name: &str,
        pair: Pair,
        columns: &[ReadColumn<'_>],
    ) -> Result<Vec<Step>, InvalidPayload> {
        let Some((last, others)) = columns.split_last() else {
            return Ok(vec![Step { name: shorten(name).into(), action: Action::Skip(self.skip(pair.writer)?) }]);
        };
        let mut steps: Vec<_> =
            others.iter().map(|it| self.step(name, pair, it, Action::Peek)).collect::<Result<_, _>>()?;
        steps.push(self.step(name, pair, last, Action::Read)?);
        Ok(steps)
    }

    fn step(
        &mut self,
        name: &str,
        pair: Pair,
        column: &ReadColumn<'_>,
        action: fn(usize, Value) -> Action,
    ) -> Result<Step, InvalidPayload> {
        self.path.push(shorten(column.name));
        let (name, value) = (shorten(name), self.value(pair, column.data_type));
        self.path.pop();
        Ok(Step { action: action(column.slot, value.map_err(|error| locate(error, &name))?), name: name.into() })
    }
}
