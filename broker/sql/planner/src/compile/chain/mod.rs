//! Builds physical graphs that evaluate their expressions as written. They are not optimized,
//! because moving an expression would change which rows it rejects.

pub(super) mod aggregate;

use crate::optimize::expressions::substitute;
use leat_plan::graph::{Calc, Graph, Node, NodeKind, Scan, Sink, SinkField, SinkKey, StageKind, Unnest};
use leat_plan::{Column, Field, Output, Plan};
use leat_values::expr::Expr;
use leat_values::value::{Type, Value};

pub(super) const TRUE: Expr = Expr::Literal(Value::Bool(true));
pub(super) const NULL: Expr = Expr::Literal(Value::Null);

/// A graph in which each node reads the one before it.
pub(super) struct Chain {
    pub(super) graph: Graph,
    /// Where the columns of the plan's row are, after the scan and any `Unnest`.
    pub(super) row: Vec<Expr>,
    /// The column of the event time there.
    pub(super) time: usize,
}

impl Chain {
    /// Reads the plan's rows. `metadata` follows the columns of its source.
    pub(super) fn scan(plan: &Plan, metadata: Vec<Column>, watermark_filter: Option<Expr>) -> Chain {
        let mut source = plan.source.clone();
        let row = (0..source.columns.len()).map(Expr::Column).collect();
        source.columns.extend(metadata);
        let mut columns: Vec<_> = source.columns.iter().map(|it| (it.name.clone(), it.data_type.clone())).collect();
        // Of the dialects that have linear plans, exactly the strict ones read exact numbers.
        let is_strict = source.exact_numbers;
        let graph = Graph { stages: vec![StageKind::Source(0)], is_lowered: true, is_strict, ..Graph::default() };
        let mut chain = Chain { graph, row, time: columns.len() };
        columns.push(("event_time".to_owned(), Type::BigInt));
        chain.push(NodeKind::Scan(Box::new(Scan { source, rejects_future: true, watermark_filter })), columns);
        if !plan.explode.is_empty() {
            chain.unnest(&plan.explode);
        }
        chain
    }

    /// A linear plan does not have the types of the elements, and no operator needs them.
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

    pub(super) fn columns(&self) -> &[(String, Type)] {
        self.graph.nodes.last().map_or(&[], |node| &node.columns)
    }

    pub(super) fn column(&self, column: usize) -> Field {
        let (name, data_type) = &self.columns()[column];
        field(name, data_type.clone(), Expr::Column(column))
    }

    /// Renumbers an expression over the plan's row.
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

/// A sink for the plan's output, and its input: the key, the value, and any timestamp.
pub(super) fn sink(plan: &Plan) -> (Sink, Vec<Field>) {
    let (key, value) = plan.body.fields();
    let mut fields = [key, value].concat();
    let mut named = fields.iter().enumerate().map(|(column, it)| SinkField { name: it.name.clone(), column });
    let key = named.by_ref().take(key.len()).collect();
    let value = named.collect();
    let timestamp = plan.output.time.clone().map(|mut time| {
        substitute(&mut time, &Vec::from_iter(fields.iter().map(|field| field.expr.clone())));
        append(&mut fields, field("timestamp", Type::BigInt, time))
    });
    let sink = Sink {
        output: Output { time: None, ..plan.output.clone() },
        key: SinkKey::Fields { fields: key, unless_null: None, is_windowed: false },
        value,
        deleted: None,
        headers: None,
        is_final: None,
        timestamp,
        column_types: None,
        forwards_watermark: plan.body.output_watermark(0).is_some(),
    };
    (sink, fields)
}
