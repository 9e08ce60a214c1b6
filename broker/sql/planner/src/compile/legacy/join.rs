//! Compiles a stream-table join: the projection of each side (the values that the plan calls
//! "carried"), and expressions over both.

use super::query::{PlannedQuery, prune_columns, source};
use crate::compile::ResultColumn;
use crate::compile::catalog::{Catalog, Definition, SourceKind};
use crate::compile::context::CompileContext;
use crate::compile::fields::ResultFields;
use crate::compile::output::{key_format_of, output_of};
use crate::compile::query::{Item, ItemValue, check_ungrouped, implicit_name, items_in_scopes, scope_of, source_from};
use crate::compile::scope::{Scope, TypedExpr, prune};
use crate::compile::session::{DialectRules, Session};
use crate::compile::typer::{Resolver, RowResolver, compile_expr, condition, location_of};
use crate::sql::walk::conjuncts;
use crate::sql::{Error, Identifier, JoinClause, Query};
use leat_plan::{Body, ColumnOrigin, Field, Join, Plan, Source, StartPosition};
use leat_values::SqlState;
use leat_values::expr::Expr;
use leat_values::value::Type;
use sqlparser::ast::{self, BinaryOperator};
use sqlparser::tokenizer::Location;

/// During compilation the table's columns are numbered from this index, because the size of the
/// stream's projection is not known yet.
const FIRST_TABLE_COLUMN: usize = usize::MAX / 2;

/// Resolves expressions over both sides.
struct JoinResolver<'a> {
    sides: JoinScopes<'a>,
    /// The stream's join keys.
    stream_join_keys: Vec<TypedExpr>,
    /// The table's key columns. In an inner join they equal the stream's join keys; empty in an
    /// outer join.
    equal_table_keys: Vec<Expr>,
    stream_projection: Vec<TypedExpr>,
    table_projection: Vec<TypedExpr>,
}

/// The scopes of both sides; the table's columns start at [`FIRST_TABLE_COLUMN`].
#[derive(Clone, Copy)]
struct JoinScopes<'a> {
    stream: &'a Scope,
    table: &'a Scope,
}

/// Resolves names of one side only.
struct SideResolver<'a> {
    sides: JoinScopes<'a>,
    is_table_side: bool,
}

/// Plans a join query. `used_columns`, if set, replaces the SELECT list: each entry is an index
/// into the stream's columns followed by the table's, and the result column's name.
pub(super) fn plan(
    query: &Query,
    clause: &JoinClause,
    stream: &Definition,
    catalog: &Catalog,
    session: &Session,
    used_columns: Option<&[(usize, String)]>,
    context: &CompileContext,
) -> Result<PlannedQuery, Error> {
    check_supported(query, stream)?;
    let table = resolve_table(clause, stream, catalog)?;
    let stream_scope = scope_of(query, stream, session, context)?;
    let table_scope = Scope::new(table, clause.alias.as_ref(), session, context).shifted(FIRST_TABLE_COLUMN);
    let sides = JoinScopes { stream: &stream_scope, table: &table_scope };
    let (keys, table_keys) = keys(clause, table, sides, session)?;
    if let Some(as_of) = &clause.as_of {
        let rowtime =
            Identifier { text: "ROWTIME".to_owned(), quoted: false, schema: None, at: location_of(&as_of.time) };
        if compile_expr(&as_of.time, &mut SideResolver { sides, is_table_side: false })?.expr
            != stream_scope.column(&rowtime)?.expr
        {
            let error = Error::at(rowtime.at, "FOR SYSTEM_TIME AS OF must name the stream's event time");
            return Err(error.expected("ROWTIME, or the column of timestamp= or WATERMARK FOR"));
        }
    }
    let mut resolver = JoinResolver {
        sides,
        stream_join_keys: keys.iter().map(|key| TypedExpr::new(key.expr.clone(), key.data_type.clone())).collect(),
        equal_table_keys: if clause.outer { Vec::new() } else { table_keys.clone() },
        stream_projection: Vec::new(),
        table_projection: Vec::new(),
    };
    let (mut stream_filter, mut join_filter) = (None, None);
    for conjunct in query.select.selection.iter().flat_map(conjuncts) {
        let stream_only = condition(conjunct, &mut SideResolver { sides, is_table_side: false });
        let (filter, typed) = match stream_only {
            Ok(typed) => (&mut stream_filter, typed),
            Err(_) => (&mut join_filter, condition(conjunct, &mut resolver)?),
        };
        *filter = Some(match filter.take() {
            Some(others) => Expr::And(Box::new(others), Box::new(typed)),
            None => typed,
        });
    }
    let items = match used_columns {
        None => items_in_scopes(query, &[&stream_scope, &table_scope], session, context)?,
        Some(used_columns) => {
            let all_columns: Vec<_> = stream_scope.declared_columns().chain(table_scope.declared_columns()).collect();
            let item = |(index, name): &(usize, String)| {
                all_columns.get(*index).map(|(index, (_, typed))| Item {
                    name: name.clone(),
                    value: ItemValue::Column(*index, typed.clone()),
                })
            };
            used_columns.iter().filter_map(item).collect()
        }
    };
    let values = values(&items, &mut resolver)?;
    let table_input = table_side(table, table_keys, &resolver.table_projection, session);
    let (join, columns) = join(clause, table_input, &resolver.stream_projection, keys, join_filter, values);
    let key_format = key_format_of(stream, &join.key);
    let source = source(query, stream, session);
    let explode = stream_scope.exploded();
    let body = Body::Join(Box::new(join));
    let output = output_of(stream, body.fields(), false, key_format, session.rules(stream.dialect), context);
    let mut plan = Plan { source, filter: stream_filter, explode, body, output };
    plan.source.columns = prune_columns(&mut plan, stream);
    Ok(PlannedQuery {
        plan,
        columns,
        notices: Vec::new(),
        windowed: false,
        max_future_ms: stream.max_future_ms,
        upstream_join: None,
    })
}

/// Rejects clauses that a join does not support.
fn check_supported(query: &Query, stream: &Definition) -> Result<(), Error> {
    let workaround = "CREATE STREAM joined AS SELECT ... JOIN ..., and a SELECT over that";
    let from_location = query.source().map_or(query.at, |from_location| from_location.at);
    if stream.kind == SourceKind::Table {
        let error = Error::at(
            from_location,
            format!("'{}' is a table, but the left side of a join must be a stream", stream.name),
        );
        return Err(error.expected("a stream, JOIN, and a table"));
    }
    check_ungrouped(query, "WHERE")?;
    if let Some(partition_expr) = query.partition_by.first() {
        let error = Error::unsupported(
            location_of(partition_expr),
            "PARTITION BY on a join is not supported yet: its results are partitioned by the join key",
        );
        return Err(error.expected(workaround));
    }
    Ok(())
}

/// Resolves and validates the table side of the join.
pub(super) fn resolve_table<'a>(
    clause: &JoinClause,
    stream: &Definition,
    catalog: &'a Catalog,
) -> Result<&'a Definition, Error> {
    let (name, at) = (&clause.table.text, clause.table.at);
    let Some(table) = catalog.find(&clause.table) else {
        let error = Error::of(SqlState::UNDEFINED_TABLE, at, format!("there is no table '{name}'"));
        return Err(error.suggest(name, catalog.iter().map(|definition| definition.name.as_str())));
    };
    let expected = "a TABLE with a PRIMARY KEY";
    if table.kind == SourceKind::Stream {
        let error = Error::unsupported(
            at,
            format!("'{name}' is a stream: joins of two streams are not supported before rules version 3"),
        );
        return Err(error.expected(expected));
    }
    if table.is_pipeline_stats_table() {
        return Err(Error::at(at, format!("'{name}' has no topic that a pipeline could read")).expected(expected));
    }
    if table.windowed {
        return Err(
            Error::unsupported(at, format!("'{name}' is windowed: joining it is not supported yet")).expected(expected)
        );
    }
    if table.topic == stream.topic {
        let error = Error::at(at, format!("'{name}' has the same topic as the stream, '{}'", table.topic));
        return Err(error.expected("a table over another topic, such as one created by CREATE TABLE ... AS SELECT"));
    }
    Ok(table)
}

/// For each key column of the table, returns the stream expression that must equal it, and the
/// column itself.
fn keys(
    clause: &JoinClause,
    table: &Definition,
    sides: JoinScopes<'_>,
    session: &Session,
) -> Result<(Vec<Field>, Vec<Expr>), Error> {
    let key_columns: Vec<&(String, TypedExpr)> = sides
        .table
        .declared_columns()
        .filter(
            |(key_index, _)| matches!(table.columns.get(*key_index), Some(column) if matches!(column.origin, ColumnOrigin::Key(_))),
        )
        .map(|(_, column)| column)
        .collect();
    if key_columns.is_empty() {
        let error = Error::at(clause.table.at, format!("'{}' has no key", table.name));
        return Err(error.expected("a TABLE with a PRIMARY KEY"));
    }
    let mut stream_keys: Vec<Option<Field>> = vec![None; key_columns.len()];
    for conjunct in conjuncts(&clause.on) {
        let ast::Expr::BinaryOp { left, op: BinaryOperator::Eq, right } = conjunct else {
            let error = Error::at(location_of(conjunct), "a join condition must be an equality");
            return Err(error.expected("stream.column = table.key, or several of these combined with AND"));
        };
        let compile_on_side =
            |expr: &ast::Expr, table| compile_expr(expr, &mut SideResolver { sides, is_table_side: table });
        let (stream, table) = match (compile_on_side(left, false), compile_on_side(right, true)) {
            (Ok(stream_key), Ok(key)) => ((stream_key, left), (key, right)),
            (first, second) => match (compile_on_side(right, false), compile_on_side(left, true)) {
                (Ok(stream_key), Ok(key)) => ((stream_key, right), (key, left)),
                _ => {
                    return Err(first
                        .err()
                        .or(second.err())
                        .unwrap_or_else(|| Error::at(location_of(conjunct), "invalid join condition")));
                }
            },
        };
        let ((stream_key, expr), (key, key_expr)) = (stream, table);
        let Some(key_index) = key_columns.iter().position(|(_, other)| other.expr == key.expr) else {
            let error = Error::at(
                location_of(key_expr),
                "this is not the table's key, and a table can only be joined on its key",
            );
            return Err(
                error.expected(key_columns.iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(", "))
            );
        };
        let is_integer = |stream_key: &Type| matches!(stream_key, Type::Integer | Type::BigInt);
        if stream_key.data_type != key.data_type && !(is_integer(&stream_key.data_type) && is_integer(&key.data_type)) {
            let error = Error::at(
                location_of(expr),
                format!("this is a {}, but the table's key is a {}", stream_key.data_type, key.data_type),
            );
            return Err(error.expected("matching types; use CAST"));
        }
        let name = implicit_name(expr, session).unwrap_or_else(|| session.generated_name(&format!("key_{key_index}")));
        stream_keys[key_index] = Some(Field { name, data_type: stream_key.data_type, expr: stream_key.expr });
    }
    let table_keys = key_columns.iter().map(|(_, key)| key.expr.clone()).collect();
    match stream_keys.iter().position(Option::is_none) {
        None => Ok((stream_keys.into_iter().flatten().collect(), table_keys)),
        Some(missing) => {
            let error =
                Error::at(location_of(&clause.on), format!("the table's key '{}' is missing", key_columns[missing].0));
            Err(error.expected("an equality for each column of the key"))
        }
    }
}

/// Compiles the result columns.
fn values(items: &[Item<'_>], resolver: &mut JoinResolver<'_>) -> Result<Vec<(String, TypedExpr)>, Error> {
    let compile_item = |item: &Item<'_>| {
        let typed = match &item.value {
            ItemValue::Expr(expr) => compile_expr(expr, resolver)?,
            ItemValue::Column(_, typed) => resolver.project(typed.clone()),
        };
        Ok((item.name.clone(), typed))
    };
    items.iter().map(compile_item).collect()
}

/// Builds the join and assigns the columns of the joined row their final positions.
fn join(
    clause: &JoinClause,
    (table, table_keys, table_projection): (Source, Vec<Expr>, Vec<Expr>),
    stream_projection: &[TypedExpr],
    stream_keys: Vec<Field>,
    filter: Option<Expr>,
    values: Vec<(String, TypedExpr)>,
) -> (Join, Vec<ResultColumn>) {
    // A projected value that is also a join key refers to the key column instead of being stored
    // twice.
    let key_index_of = |typed: &TypedExpr| stream_keys.iter().position(|key| key.expr == typed.expr);
    let (mut positions, mut stream_column_count) = (Vec::new(), stream_keys.len());
    for typed in stream_projection {
        positions.push(key_index_of(typed).unwrap_or(stream_column_count));
        stream_column_count += usize::from(key_index_of(typed).is_none());
    }
    let final_position = |index: usize| match index.checked_sub(FIRST_TABLE_COLUMN) {
        None => positions[index],
        Some(index) => stream_column_count + index,
    };
    let key_field = |(index, field): (usize, &Field)| Field { expr: Expr::Column(index), ..field.clone() };
    let mut fields = ResultFields::new(stream_keys.iter().enumerate().map(key_field).collect());
    for (name, mut typed) in values {
        typed.expr.map_columns(&final_position);
        fields.add(&name, typed, true);
    }
    let filter = filter.map(|mut expr| {
        expr.map_columns(&final_position);
        expr
    });
    let ResultFields { key, value, columns, .. } = fields;
    let stream_projection = stream_projection
        .iter()
        .filter(|typed| key_index_of(typed).is_none())
        .map(|typed| typed.expr.clone())
        .collect();
    let (is_left_join, grace_ms) = (clause.outer, clause.wait_ms);
    let version_retention_ms = clause.as_of.as_ref().map(|as_of| as_of.version_retention_ms);
    let join = Join {
        table,
        table_keys,
        table_projection,
        stream_keys,
        stream_projection,
        is_left_join,
        grace_ms,
        version_retention_ms,
        filter,
        key,
        value,
    };
    (join, columns)
}

/// Builds the table's source, key expressions and projection. The source reads only the columns
/// that these use.
fn table_side(
    table: &Definition,
    mut keys: Vec<Expr>,
    projection: &[TypedExpr],
    session: &Session,
) -> (Source, Vec<Expr>, Vec<Expr>) {
    let mut source = source_from(table, StartPosition::Earliest, session);
    let mut projection: Vec<Expr> = projection.iter().map(|typed| typed.expr.clone()).collect();
    let mut exprs: Vec<&mut Expr> = keys.iter_mut().chain(&mut projection).collect();
    for expr in &mut exprs {
        expr.map_columns(&|index| index - FIRST_TABLE_COLUMN);
    }
    source.columns = prune(table, &mut exprs);
    (source, keys, projection)
}

impl<'a> JoinScopes<'a> {
    fn resolver(&self, is_table_side: bool) -> RowResolver<'a> {
        RowResolver(if is_table_side { self.table } else { self.stream })
    }

    /// Whether a name refers to the table side.
    fn is_table_column(&self, expr: &ast::Expr) -> Result<bool, Error> {
        let (first, is_qualified) = match expr {
            ast::Expr::Identifier(ident) => (crate::sql::to_identifier(ident), false),
            ast::Expr::CompoundIdentifier(parts) if !parts.is_empty() => (crate::sql::to_identifier(&parts[0]), true),
            _ => return Ok(false),
        };
        let (in_stream, in_table) =
            if is_qualified && (self.stream.is_qualifier(&first) || self.table.is_qualifier(&first)) {
                (self.stream.is_qualifier(&first), self.table.is_qualifier(&first))
            } else {
                (self.stream.has_declared(&first), self.table.has_declared(&first))
            };
        if in_stream && in_table {
            let error = Error::of(
                SqlState::AMBIGUOUS_COLUMN,
                first.at,
                format!("both sides of the join have a column '{}'", first.text),
            );
            return Err(error.expected("a qualified name, like source.column"));
        }
        Ok(in_table)
    }
}

impl JoinResolver<'_> {
    fn project(&mut self, typed: TypedExpr) -> TypedExpr {
        let typed = match self.equal_table_keys.iter().position(|key| *key == typed.expr) {
            Some(key) => self.stream_join_keys[key].clone(),
            None => typed,
        };
        let mut is_table_column = false;
        typed.expr.for_each_column(&mut |index| is_table_column |= index >= FIRST_TABLE_COLUMN);
        let (projection, first_column) = if is_table_column {
            (&mut self.table_projection, FIRST_TABLE_COLUMN)
        } else {
            (&mut self.stream_projection, 0)
        };
        let index = projection.iter().position(|other| *other == typed).unwrap_or_else(|| {
            projection.push(typed.clone());
            projection.len() - 1
        });
        TypedExpr::new(Expr::Column(first_column + index), typed.data_type)
    }
}

impl Resolver for JoinResolver<'_> {
    fn rules(&self) -> DialectRules {
        self.sides.stream.rules
    }

    fn context(&self) -> CompileContext {
        self.sides.stream.context.clone()
    }

    /// An expression that uses only the stream becomes one value of the stream's projection: the
    /// source stage evaluates it, and rejects a row for which it fails.
    fn compile_whole(&mut self, expr: &ast::Expr) -> Result<Option<TypedExpr>, Error> {
        match compile_expr(expr, &mut SideResolver { sides: self.sides, is_table_side: false }) {
            Ok(typed) if typed.expr.is_constant() => Ok(Some(typed)),
            Ok(typed) => Ok(Some(self.project(typed))),
            // The expression uses the table or is invalid. Compiling its subexpressions reports any
            // error.
            Err(_) => Ok(None),
        }
    }

    fn resolve_name(&mut self, expr: &ast::Expr) -> Result<TypedExpr, Error> {
        let typed = compile_expr(expr, &mut self.sides.resolver(self.sides.is_table_column(expr)?))?;
        Ok(self.project(typed))
    }

    fn compile_call(&mut self, call: &ast::Function, name: &str, at: Location) -> Result<Option<TypedExpr>, Error> {
        self.sides.resolver(false).compile_call(call, name, at)
    }
}

impl Resolver for SideResolver<'_> {
    fn rules(&self) -> DialectRules {
        self.sides.stream.rules
    }

    fn context(&self) -> CompileContext {
        self.sides.stream.context.clone()
    }

    fn resolve_name(&mut self, expr: &ast::Expr) -> Result<TypedExpr, Error> {
        if self.sides.is_table_column(expr)? != self.is_table_side {
            let expected = if self.is_table_side { "a column of the table" } else { "a column of the stream" };
            return Err(
                Error::at(location_of(expr), "this column belongs to the other side of the join").expected(expected)
            );
        }
        self.sides.resolver(self.is_table_side).resolve_name(expr)
    }

    fn compile_call(&mut self, call: &ast::Function, name: &str, at: Location) -> Result<Option<TypedExpr>, Error> {
        self.sides.resolver(self.is_table_side).compile_call(call, name, at)
    }
}
