//! Resolves the calls of `ENCODED_FIELD`, which ask for what a column's type has dropped, such as
//! nanoseconds. The scan reads the field a second time, and each operator carries that *companion*
//! beside its column. Pruning removes the companions that nothing uses.

mod aggregated;
mod collection;
mod nanos;
mod row;

use leat_plan::graph::{
    Aggregate, Analytic, Graph, Join, MatchRecognize, Measure, Node, NodeId, NodeKind, Over, Recursion, Reference,
    Sink, WindowFunction,
};
use leat_plan::{Column, ColumnOrigin, Lag, Source};
use leat_values::expr::Expr;
use leat_values::value::{Type, Value};

use self::aggregated::{finished, variants_of_key};
use self::nanos::{ComputedColumns, Precision};
pub(crate) use self::row::reads_encoded_field;
use self::row::{Outcome, Row, shifted_time};
use super::expressions::{map_references, passed_columns, push_columns, push_selection};
use super::order;
use crate::notice::{Code, Notice};

/// How often a graph is rewritten, each time without the companions that a recursive term has lost.
const ATTEMPTS_MAX: usize = 16;

/// For how many columns of recursions it is tried whether they need their companions.
const RECURSIVE_COLUMNS_MAX: usize = 32;

const MISSED: Notice = Notice::constant(
    Code::InexactValue,
    "A value is used as its source encodes it, but was computed or stored since: its nanoseconds are 0, its text \
     is in UTC, and its fields are null. Convert it where the source is read.",
);

/// The type of a scanned column's companion, and the same with times in place of nanoseconds.
type EncodedType<'a> = &'a dyn Fn(&Source, &Column) -> Option<[Type; 2]>;

/// An output column of a rewritten node, by the position that its column had before.
#[derive(Clone)]
enum Slot {
    Own(usize),
    Companion(usize, Type),
}

/// Returns notices about the values that have lost their companions.
pub(crate) fn resolve(graph: &mut Graph, encoded_type: EncodedType<'_>) -> Vec<Notice> {
    let without = |mut lost: Vec<_>, mode| {
        Some(((0..ATTEMPTS_MAX).find_map(|_| attempt(graph, encoded_type, mode, &mut lost))?, lost))
    };
    let Some((mut best, mut lost)) = without(Vec::new(), (Precision::Nowhere, ComputedColumns::Shifted)) else {
        return vec![MISSED];
    };
    let mut is_inexact = best.outcome.reads_nanos.get();
    if is_inexact {
        // Shifted times keep their nanoseconds only if a conversion needs them, since those can overflow.
        let modes = [Precision::Everywhere, Precision::Orders]
            .into_iter()
            .flat_map(|it| [(it, ComputedColumns::Chosen), (it, ComputedColumns::Shifted)]);
        let is_valid = |it: &Outcome| {
            it.miss_count <= best.outcome.miss_count && (it.precision == Precision::Orders || !it.has_mixed_keys.get())
        };
        if let Some(refined) = modes.filter_map(|mode| without(lost.clone(), mode)).find(|it| is_valid(&it.0.outcome)) {
            (best, lost) = refined;
            let with_all = without(lost.clone(), (best.outcome.precision, ComputedColumns::All));
            is_inexact = with_all.is_none_or(|it| it.0.outcome.nanos_count > best.outcome.nanos_count);
        }
    }
    // Pruning leaves a recursion all its columns, and computing an unused companion could fail.
    for column in best.recursive_columns.clone().into_iter().take(RECURSIVE_COLUMNS_MAX) {
        let fewer = without([&lost[..], &[column]].concat(), (best.outcome.precision, best.outcome.columns));
        if let Some(fewer) = fewer.filter(|it| it.0.outcome == best.outcome) {
            (best, lost) = fewer;
        }
    }
    if let Some(nodes) = best.nodes {
        graph.nodes = nodes;
    }
    best.notices.extend((best.outcome.miss_count.get() > 0).then_some(MISSED));
    best.notices.extend((is_inexact || best.outcome.has_inexact_key.get()).then_some(nanos::INEXACT_KEY));
    best.notices
}

struct Rewrite {
    /// `None` if no call has found a companion.
    nodes: Option<Vec<Node>>,
    notices: Vec<Notice>,
    outcome: Outcome,
    /// The columns of working tables that have a companion.
    recursive_columns: Vec<(NodeId, usize)>,
}

/// `lost` has the columns of working tables that get no companion. Returns `None` if it adds to them.
fn attempt(
    graph: &Graph,
    encoded_type: EncodedType<'_>,
    (precision, columns): (Precision, ComputedColumns),
    lost: &mut Vec<(NodeId, usize)>,
) -> Option<Rewrite> {
    let outcome = Outcome { precision, columns, ..Outcome::default() };
    let (mut rewritten, mut notices, mut recursive_columns) = (Graph::default(), Vec::new(), Vec::new());
    // For each node: its output without the companions, and with them after its own columns.
    let mut outputs: Vec<(NodeId, NodeId, Row<'_>)> = Vec::new();
    for mut node in order::sorted(graph.clone()).nodes {
        let mut rows = Vec::from_iter(node.inputs.iter().map(|&input| outputs[input].2.clone()));
        let carries = !matches!(node.kind, NodeKind::Sink(_) | NodeKind::Collect | NodeKind::Values(_));
        let first_input = node.inputs.first().copied().unwrap_or_default();
        node.inputs.iter_mut().for_each(|input| *input = if carries { outputs[*input].1 } else { outputs[*input].0 });
        match &node.kind {
            NodeKind::Union => align_union(&mut rewritten, &mut node.inputs, &mut rows),
            NodeKind::Recursion(Recursion::WorkingTable) => {
                let mut kept = rows[0].companions.clone();
                kept.retain(|it| !lost.contains(&(outputs.len(), it.0)));
                recursive_columns.extend(kept.iter().map(|it| (outputs.len(), it.0)));
                keep(&mut rewritten, &mut node.inputs[0], &mut rows[0], &kept);
            }
            NodeKind::Recursion(Recursion::Union { .. }) => {
                let (needed, known) = (rows[0].companions.clone(), lost.len());
                for (column, data_type) in &needed {
                    if rows[1].column(*column).is_none_or(|(_, it)| it != *data_type && it != Type::Null) {
                        lost.push((first_input, *column));
                    }
                }
                if lost.len() > known {
                    return None;
                }
                keep(&mut rewritten, &mut node.inputs[1], &mut rows[1], &needed);
            }
            NodeKind::Sink(sink) if outcome.has_resolved.get() => notices.extend(unconverted_times(sink, &rows[0])),
            _ => {}
        }
        if let NodeKind::Sink(sink) = &node.kind
            && outcome.has_finer_groups.get()
            && !nanos::keeps_groups_apart(&rewritten, node.inputs[0], sink)
        {
            outcome.has_mixed_keys.set(true);
        }
        let slots = match carries {
            true => rewrite(&mut rewritten, &mut node, &rows, encoded_type, &outcome),
            false => own(0..node.columns.len()),
        };
        let (width, is_root) = (node.columns.len(), matches!(node.kind, NodeKind::Sink(_) | NodeKind::Collect));
        let (mut row, mut order, mut columns) = (Row::new(width, &outcome), vec![0; width], Vec::new());
        for (position, slot) in slots.into_iter().enumerate() {
            match slot {
                Slot::Own(column) => {
                    order[column] = position;
                    columns.push(node.columns[column].clone());
                }
                Slot::Companion(column, data_type) => {
                    order.push(position);
                    columns.push((node.columns[column].0.clone(), data_type.clone()));
                    row.companions.push((column, data_type));
                }
            }
        }
        let id = rewritten.push(Node { columns, ..node });
        let mut select = |columns: &[usize]| match is_root || (columns.len() == order.len() && columns.is_sorted()) {
            true => id,
            false => push_selection(&mut rewritten, id, Vec::new(), columns),
        };
        let (without, mut with) = (select(&order[..width]), select(&order));
        finish_aggregates(&mut rewritten, &mut with, &mut row);
        outputs.push((without, with, row));
    }
    let nodes = outcome.has_resolved.get().then_some(rewritten.nodes);
    Some(Rewrite { nodes, notices, outcome, recursive_columns })
}

/// Replaces what aggregates have collected by the companions that it stands for.
fn finish_aggregates(graph: &mut Graph, node: &mut NodeId, row: &mut Row<'_>) {
    for index in 0..row.companions.len() {
        let ((column, data_type), position) = (row.companions[index].clone(), row.width + index);
        if let Some((companion, data_type)) = finished(column, &(position, data_type)) {
            let width = graph.nodes[*node].columns.len();
            let extended = push_columns(graph, *node, vec![(companion, (String::new(), data_type.clone()))]);
            let columns = Vec::from_iter((0..width).map(|it| if it == position { width } else { it }));
            (*node, row.companions[index].1) = (push_selection(graph, extended, Vec::new(), &columns), data_type);
        }
    }
}

/// For a pipeline that converts times in one place, and writes them as they are in another.
fn unconverted_times(sink: &Sink, row: &Row<'_>) -> Option<Notice> {
    let lossy = sink.value.iter().filter(|it| row.column(it.column).is_some_and(|(_, it)| it != Type::Null));
    let names = Vec::from_iter(lossy.map(|it| it.name.as_str())).join("', '");
    let message = format!(
        "The statement uses values as their source encodes them, but writes '{names}' with the inferred type, which \
         has no nanoseconds, offsets or outliers. To keep them, select CAST(x AS BIGINT) or SUBSTRING(x, 1)."
    );
    (!names.is_empty()).then(|| Notice::new(Code::InexactValue, message))
}

fn own(columns: std::ops::Range<usize>) -> Vec<Slot> {
    columns.map(Slot::Own).collect()
}

/// The columns of an input that a node passes on, from its output column `first`.
fn passed(row: &Row<'_>, first: usize) -> Vec<Slot> {
    let companions = row.companions.iter().map(|(column, it)| Slot::Companion(first + column, it.clone()));
    own(first..first + row.width).into_iter().chain(companions).collect()
}

/// Keeps the companions that all inputs have. That of a null has any type.
fn align_union(graph: &mut Graph, inputs: &mut [NodeId], rows: &mut [Row<'_>]) {
    let common_type =
        |column| rows.iter().try_fold(Type::Null, |common, row| row::either(common, row.column(column)?.1));
    let common = Vec::from_iter((0..rows[0].width).filter_map(|column| Some((column, common_type(column)?))));
    inputs.iter_mut().zip(rows).for_each(|(input, row)| keep(graph, input, row, &common));
}

/// Leaves an input only these of its companions, with these types.
fn keep(graph: &mut Graph, input: &mut NodeId, row: &mut Row<'_>, kept: &[(usize, Type)]) {
    let companions = kept.iter().filter_map(|(column, _)| Some(row.column(*column)?.0));
    *input = push_selection(graph, *input, Vec::new(), &Vec::from_iter((0..row.width).chain(companions)));
    for (column, (_, data_type)) in graph.nodes[*input].columns[row.width..].iter_mut().zip(kept) {
        column.1.clone_from(data_type);
    }
    row.companions = kept.to_vec();
}

/// Resolves the calls in a node, and lets it emit companions. Returns its new output columns.
fn rewrite(
    graph: &mut Graph,
    node: &mut Node,
    rows: &[Row<'_>],
    encoded_type: EncodedType<'_>,
    outcome: &Outcome,
) -> Vec<Slot> {
    let width = node.columns.len();
    if matches!(node.kind, NodeKind::MatchRecognize(_)) {
        let (first, count) = (rows[0].width, rows[0].companions.len());
        map_references(&mut node.kind, &|_, column| if column < first { column } else { column + count });
    }
    nanos::refine_keys(node, rows);
    match &mut node.kind {
        NodeKind::Scan(scan) => {
            let mut slots = own(0..width - 1);
            for (index, column) in scan.source.columns.clone().into_iter().enumerate() {
                if let Some([data_type, without_nanos]) = encoded_type(&scan.source, &column) {
                    nanos::add_integer_fields(&data_type, &without_nanos, &mut outcome.integer_fields.borrow_mut());
                    slots.push(Slot::Companion(index, data_type.clone()));
                    let origin = ColumnOrigin::Encoded(column.origin.into());
                    scan.source.columns.push(Column { name: column.name, data_type, origin });
                }
            }
            [slots, own(width - 1..width)].concat()
        }
        NodeKind::Calc(calc) => {
            calc.filters.iter_mut().chain(&mut calc.projection).for_each(|expr| rows[0].resolve(expr));
            let companion = |expr: &Expr| match outcome.columns {
                ComputedColumns::Chosen if shifted_time(expr).is_some() => None,
                ComputedColumns::Chosen | ComputedColumns::Shifted => rows[0].companion(expr),
                ComputedColumns::All => {
                    let placeholder =
                        || rows[0].may_have_nanos(expr).then_some((Expr::Literal(Value::Null), Type::BigInt));
                    rows[0].companion(expr).or_else(placeholder)
                }
            };
            [own(0..width), extend(&mut calc.projection, 0, companion)].concat()
        }
        NodeKind::Unnest(unnest) => {
            let element = |&array: &usize| match rows[0].column(array)? {
                (companion, Type::Array(item)) => Some((companion, *item)),
                _ => None,
            };
            let elements = extend(&mut unnest.arrays, rows[0].width, element);
            [passed(&rows[0], 0), own(rows[0].width..width - 1), elements, own(width - 1..width)].concat()
        }
        NodeKind::Aggregate(it) => aggregate(it, &rows[0], width),
        NodeKind::Join(it) => join(it, &rows[0], &rows[1]),
        NodeKind::Over(it) => over(it, &rows[0]),
        NodeKind::Analytic(it) => analytic(it, &rows[0], graph, &mut node.inputs[0], width),
        NodeKind::MatchRecognize(it) => pattern(it, &rows[0], width),
        _ => [passed(&rows[0], 0), own(rows[0].width..width)].concat(),
    }
}

/// Appends the companions of some items, whose results are the columns from `first` on.
fn extend<T>(items: &mut Vec<T>, first: usize, mut companion: impl FnMut(&T) -> Option<(T, Type)>) -> Vec<Slot> {
    let found = items.iter().zip(first..).filter_map(|(item, column)| {
        companion(item).map(|(item, data_type)| (item, Slot::Companion(column, data_type)))
    });
    let (companions, slots): (Vec<_>, Vec<_>) = found.unzip();
    items.extend(companions);
    slots
}

/// A row of `width` columns, followed by the companions among `slots`.
fn row_with<'a>(like: &Row<'a>, width: usize, slots: &[Slot]) -> Row<'a> {
    let companion =
        |slot: &Slot| if let Slot::Companion(column, it) = slot { Some((*column, it.clone())) } else { None };
    Row { companions: slots.iter().filter_map(companion).collect(), ..Row::new(width, like.outcome) }
}

fn aggregate(aggregate: &mut Aggregate, row: &Row<'_>, width: usize) -> Vec<Slot> {
    let end = aggregate.keys.len() + 2 + aggregate.calls.len();
    aggregate.calls.iter_mut().for_each(|call| row.resolve_call(call));
    let mut companions = extend(&mut aggregate.calls, aggregate.keys.len() + 2, |call| row.call(call));
    let (key_count, refined) = (aggregate.keys.len(), row.refine_partition(&mut aggregate.keys));
    // A call would make the results of such a `DISTINCT` change, which the operators after it do not expect.
    let is_append_only = aggregate.calls.is_empty()
        && aggregate.window.is_none()
        && !(aggregate.is_batch || aggregate.has_changing_input);
    let keys = aggregate.keys[..key_count].iter().enumerate();
    let other_keys = keys.filter(|(index, _)| !is_append_only && !refined.contains(index));
    for (index, (column, data_type)) in other_keys.filter_map(|(index, &key)| Some((index, row.column(key)?))) {
        let call = variants_of_key(column, data_type, aggregate.has_changing_input);
        companions.push(Slot::Companion(index, call.result_type.clone()));
        aggregate.calls.push(call);
    }
    let further_keys = Vec::from_iter(refined.into_iter().map(|index| Slot::Companion(index, Type::BigInt)));
    if let Some(having) = &mut aggregate.having {
        row_with(row, end, &[&companions[..], &further_keys].concat()).resolve(having);
        // The further keys precede the results.
        let results_end = end + companions.len();
        having.map_columns(&|column| match column {
            _ if column >= results_end => column - results_end + key_count,
            _ if column >= key_count => column + further_keys.len(),
            _ => column,
        });
    }
    [own(0..key_count), further_keys, own(key_count..end), companions, own(end..width)].concat()
}

fn join(join: &mut Join, left: &Row<'_>, right: &Row<'_>) -> Vec<Slot> {
    let (both, width) = ([passed(left, 0), passed(right, left.width)].concat(), left.width + right.width);
    if let Some(condition) = &mut join.condition {
        row_with(left, width, &both).resolve(condition);
        // The companions of the left side precede the right side.
        condition.map_columns(&|column| match column {
            _ if (left.width..width).contains(&column) => column + left.companions.len(),
            _ if (width..width + left.companions.len()).contains(&column) => column - right.width,
            _ => column,
        });
    }
    if join.kind.has_right_columns() { both } else { passed(left, 0) }
}

fn over(over: &mut Over, row: &Row<'_>) -> Vec<Slot> {
    let (mut slots, mut first) = (passed(row, 0), row.width);
    for frame in &mut over.frames {
        let count = frame.calls.len();
        frame.calls.iter_mut().for_each(|call| row.resolve_call(call));
        slots.extend(own(first..first + count));
        slots.extend(extend(&mut frame.calls, first, |call| row.call(call)));
        first += count;
    }
    over.lags.iter_mut().for_each(|lag| row.resolve(&mut lag.argument));
    slots.extend(own(first..first + over.lags.len()));
    slots.extend(extend(&mut over.lags, first, |lag| {
        let (argument, data_type) = row.companion(&lag.argument).filter(|_| lag.default.is_null())?;
        Some((Lag { argument, ..lag.clone() }, data_type))
    }));
    slots
}

/// Its calls take only columns, so the arguments that aggregates need are added to its input.
fn analytic(analytic: &mut Analytic, row: &Row<'_>, graph: &mut Graph, input: &mut NodeId, width: usize) -> Vec<Slot> {
    let (mut slots, mut arguments) = (passed(row, 0), Vec::new());
    let companions = extend(&mut analytic.calls, row.width, |call| {
        let (mut call, column) = (call.clone(), *call.arguments.first()?);
        let (argument, data_type) = row.column(column)?;
        call.arguments[0] = argument;
        match &mut call.function {
            WindowFunction::NthValue => {}
            WindowFunction::Lag | WindowFunction::Lead => {
                call.arguments[2] =
                    row.column(call.arguments[2]).filter(|it| it.1 == data_type || it.1 == Type::Null)?.0;
            }
            WindowFunction::Aggregate(aggregate) => {
                let (mut companion, result_type) = row.call_over_column(aggregate, column)?;
                let argument = std::mem::replace(&mut companion.argument, aggregate.argument.clone())?;
                call.arguments[0] = slots.len();
                slots.push(Slot::Companion(column, companion.argument_type.clone()));
                arguments.push((argument, (String::new(), companion.argument_type.clone())));
                **aggregate = companion;
                return Some((call, result_type));
            }
            _ => return None,
        }
        Some((call, data_type))
    });
    *input = push_columns(graph, *input, arguments);
    [slots, own(row.width..width), companions].concat()
}

fn pattern(plan: &mut MatchRecognize, row: &Row<'_>, width: usize) -> Vec<Slot> {
    let companion = |reference: &Reference| match reference {
        Reference::Column(at, column) => {
            row.column(*column).map(|(column, it)| (Reference::Column(at.clone(), column), it))
        }
        Reference::Aggregate(rows, call) => {
            row.call(call).map(|(call, it)| (Reference::Aggregate(rows.clone(), call.into()), it))
        }
        _ => None,
    };
    for reference in plan.references_mut() {
        if let Reference::Aggregate(_, call) = reference {
            row.resolve_call(call);
        }
    }
    for variable in &mut plan.variables {
        if let Some(condition) = variable
            .condition
            .as_mut()
            .filter(|it| row.outcome.precision != Precision::Nowhere || reads_encoded_field(it))
        {
            let count = variable.references.len();
            row_with(row, count, &extend(&mut variable.references, 0, companion)).resolve(condition);
        }
    }
    let first = passed_columns(plan, row.width).len();
    let end = first + plan.measures.len();
    let leading = if plan.rows == leat_plan::graph::RowsPerMatch::One { own(0..first) } else { passed(row, 0) };
    let measures = extend(&mut plan.measures, first, |measure| {
        companion(&measure.reference).map(|(reference, it)| (Measure { reference, is_final: measure.is_final }, it))
    });
    [leading, own(first..end), measures, own(end..width)].concat()
}
