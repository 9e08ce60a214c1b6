//! Builds physical graphs that evaluate their expressions as written. They are not optimized,
//! because moving an expression would change which rows it rejects.

pub(super) mod aggregate;

use super::logical::lineage::Lineage;
use super::{Action, Definition, GraphQuery, ResultColumn, ResultPosition};
use crate::optimize::expressions::substitute;
use leat_plan::graph::{Calc, FatalRows, Graph, Node, NodeKind, Scan, Sink, SinkField, SinkKey, StageKind, Unnest};
use leat_plan::{Column, Field, Output, Source, TimestampFormat};
use leat_values::expr::Expr;
use leat_values::value::{Type, Value};

pub(super) const TRUE: Expr = Expr::Literal(Value::Bool(true));
pub(super) const NULL: Expr = Expr::Literal(Value::Null);

/// The rows that a chain reads. A *row* has the columns of the source, then an element of each array.
#[derive(Debug, Clone)]
pub(super) struct Input {
    pub(super) source: Source,
    /// The arrays of `EXPLODE` or `UNNEST`.
    pub(super) explode: Vec<Expr>,
    /// `WHERE`, over the row.
    pub(super) filter: Option<Expr>,
}

/// A graph in which each node reads the one before it.
pub(super) struct Chain {
    pub(super) graph: Graph,
    /// Where the columns of the input's row are, after the scan and any `Unnest`.
    pub(super) row: Vec<Expr>,
    /// The column of the event time there.
    pub(super) time: usize,
}

impl Chain {
    /// Reads the input's rows. `metadata` follows the columns of its source.
    pub(super) fn scan(input: &Input, metadata: Vec<Column>, watermark_filter: Option<Expr>) -> Chain {
        let mut source = input.source.clone();
        let row = (0..source.columns.len()).map(Expr::Column).collect();
        source.columns.extend(metadata);
        let mut columns: Vec<_> = source.columns.iter().map(|it| (it.name.clone(), it.data_type.clone())).collect();
        // A chain has the dialect of its source, and exactly the strict ones read exact numbers.
        let is_strict = source.exact_numbers;
        let graph = Graph { stages: vec![StageKind::Source(0)], is_lowered: true, is_strict, ..Graph::default() };
        let mut chain = Chain { graph, row, time: columns.len() };
        columns.push(("event_time".to_owned(), Type::BigInt));
        chain.push(NodeKind::Scan(Box::new(Scan { source, rejects_future: true, watermark_filter })), columns);
        if !input.explode.is_empty() {
            chain.unnest(&input.explode);
        }
        chain
    }

    /// No operator needs the types of the elements.
    fn unnest(&mut self, arrays: &[Expr]) {
        let (first, end) = (self.columns().len(), self.columns().len() + arrays.len());
        let array = |expr: &Expr| field("array", Type::Array(Type::Null.into()), expr.clone());
        let fields = (0..first).map(|column| self.column(column)).chain(arrays.iter().map(array)).collect();
        self.calc(Vec::new(), fields);
        let mut columns = self.columns().to_vec();
        columns.resize(end + arrays.len(), ("element".to_owned(), Type::Null));
        self.row.extend((end..columns.len()).map(Expr::Column));
        columns.push(("index".to_owned(), Type::Integer));
        self.push(NodeKind::Unnest(Unnest { arrays: (first..end).collect(), is_outer: false }), columns);
    }

    /// Appends a node to the last stage.
    pub(super) fn push(&mut self, kind: NodeKind, columns: Vec<(String, Type)>) {
        let (inputs, stage) = (Vec::from_iter(self.graph.nodes.len().checked_sub(1)), self.graph.stages.len() - 1);
        self.graph.push(Node { kind, inputs, columns, stage });
    }

    pub(super) fn calc(&mut self, filters: Vec<Expr>, fields: Vec<Field>) {
        let (columns, projection) = fields.into_iter().map(|it| ((it.name, it.data_type), it.expr)).unzip();
        self.push(NodeKind::Calc(Calc { filters, projection }), columns);
    }

    pub(super) fn write(mut self, sink: Sink) -> Graph {
        self.push(NodeKind::Sink(Box::new(sink)), Vec::new());
        self.graph
    }

    /// Reopens the graph of a pipeline. The first columns are the key and the value of its results.
    pub(super) fn without_sink(mut graph: Graph) -> Chain {
        graph.nodes.pop();
        Chain { graph, row: Vec::new(), time: 0 }
    }

    /// Puts a key and a value into the order of the `SELECT`.
    pub(super) fn select(mut self, columns: &[ResultColumn], key_count: usize) -> Chain {
        let select = |column: &ResultColumn| match column.position {
            ResultPosition::Key(index) => self.column(index),
            ResultPosition::Value(index) => self.column(key_count + index),
        };
        let fields = columns.iter().map(select).collect();
        self.calc(Vec::new(), fields);
        self
    }

    /// Sends each new row to the client. The first columns are the `selected` ones.
    pub(super) fn collect(
        mut self,
        selected: Vec<Field>,
        lineage: &Lineage,
        source: &Definition,
        limit: Option<u64>,
    ) -> Action {
        self.push(NodeKind::Collect, self.columns().to_vec());
        let is_bounded = self.graph.sources().next().is_some_and(|source| source.bounded);
        Action::Query(Box::new(GraphQuery {
            fatal_rows: FatalRows::None,
            graph: self.graph,
            result_types: selected
                .iter()
                .map(|field| {
                    let mut result = super::ResultType::from(lineage.type_of(field));
                    result.show_integers(field, &lineage.expr(&field.expr));
                    result
                })
                .collect(),
            columns: selected.into_iter().map(|field| (field.name, field.data_type)).collect(),
            limit,
            is_bounded,
            shows_retractions: false,
            client_order: Vec::new(),
            is_analyzed: false,
            timestamps: Some(if source.dialect.is_standard() { TimestampFormat::Sql } else { source.timestamps }),
        }))
    }

    pub(super) fn columns(&self) -> &[(String, Type)] {
        self.graph.nodes.last().map_or(&[], |node| &node.columns)
    }

    pub(super) fn column(&self, column: usize) -> Field {
        let (name, data_type) = &self.columns()[column];
        field(name, data_type.clone(), Expr::Column(column))
    }

    /// Renumbers an expression over the input's row.
    pub(super) fn expr(&self, expr: &Expr) -> Expr {
        let mut expr = expr.clone();
        substitute(&mut expr, &self.row);
        expr
    }

    pub(super) fn field(&self, field: &Field) -> Field {
        Field { expr: self.expr(&field.expr), ..field.clone() }
    }
}

pub(super) fn field(name: &str, data_type: Type, expr: Expr) -> Field {
    Field { name: name.to_owned(), data_type, expr }
}

/// Appends a field, and returns its column.
pub(super) fn append(fields: &mut Vec<Field>, field: Field) -> usize {
    fields.push(field);
    fields.len() - 1
}

/// A sink for an output, and its input: the key, the value, and any timestamp.
pub(super) fn sink(
    output: &Output,
    (key, value): (&[Field], &[Field]),
    forwards_watermark: bool,
) -> (Sink, Vec<Field>) {
    let mut fields = [key, value].concat();
    let mut named = fields.iter().enumerate().map(|(column, it)| SinkField { name: it.name.clone(), column });
    let key = named.by_ref().take(key.len()).collect();
    let value = named.collect();
    let timestamp = output.time.clone().map(|mut time| {
        substitute(&mut time, &Vec::from_iter(fields.iter().map(|field| field.expr.clone())));
        append(&mut fields, field("timestamp", Type::BigInt, time))
    });
    let sink = Sink {
        output: Output { time: None, ..output.clone() },
        key: SinkKey::Fields { fields: key, unless_null: None, is_windowed: false },
        value,
        deleted: None,
        headers: None,
        is_final: None,
        timestamp,
        column_types: None,
        forwards_watermark,
    };
    (sink, fields)
}
