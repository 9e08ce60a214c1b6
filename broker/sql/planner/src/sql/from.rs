//! Converts the `FROM` that `sqlparser` parsed, and attaches the clauses that were extracted from
//! its tokens.

use super::join::JoinModifier;
use super::nested::QueryParser;
use super::query::placeholder_index;
use super::{Error, FromClause, Identifier, Join, MatchClause, Query, TableKind, TableReference, to_identifier};
use leat_plan::graph::JoinKind;
use sqlparser::ast::{self, JoinConstraint, JoinOperator, TableFactor};
use sqlparser::tokenizer::Location;
use std::sync::Arc;

/// Encloses a call in an `UNNEST` that stands for that function as a table. No statement can name it.
pub(crate) const TABLE_FUNCTION: &str = "TABLE FUNCTION";

/// The functions without arguments that the system catalog has as relations.
const SYSTEM_RELATIONS: [&str; 2] = ["pg_get_keywords", "pg_show_all_settings"];

/// What was extracted from the tokens of one `SELECT`.
pub(super) struct FromConverter<'a> {
    pub(super) parser: &'a mut QueryParser,
    pub(super) subqueries: &'a [Arc<Query>],
    /// The window functions, each by the location of its placeholder.
    pub(super) window_functions: Vec<(Location, TableKind)>,
    /// Each `MATCH_RECOGNIZE` with its input. Its placeholder has its location.
    pub(super) patterns: Vec<(TableFactor, MatchClause)>,
    pub(super) modifiers: Vec<(Location, JoinModifier)>,
    pub(super) unsupported_clause: Option<&'static str>,
    pub(super) extended_form: Option<&'static str>,
    /// The location of the `SELECT`.
    pub(super) at: Location,
}

impl FromConverter<'_> {
    pub(super) fn convert(&mut self, tables: Vec<ast::TableWithJoins>) -> Result<Option<FromClause>, Error> {
        let mut from: Option<FromClause> = None;
        for table in tables {
            let next = self.table_with_joins(table)?;
            let Some(from) = &mut from else {
                from = Some(next);
                continue;
            };
            // A comma has a lower precedence than `JOIN`, which matters only for these kinds.
            let is_left_deep = |join: &Join| matches!(join.kind, JoinKind::Inner | JoinKind::Left);
            if next.joins.iter().all(|join| is_left_deep(join) && join.using.is_empty()) {
                from.joins.push(cross_join(next.first));
                from.joins.extend(next.joins);
            } else {
                from.joins.push(cross_join(nested(next)));
            }
        }
        if let Some((_, clause)) = self.patterns.first() {
            return Err(Error::at(clause.at, "MATCH_RECOGNIZE is only allowed after a table in FROM"));
        }
        for (at, modifier) in std::mem::take(&mut self.modifiers) {
            match from.as_mut().and_then(|from| join_before(from, at)) {
                Some(join) => modifier.apply(join),
                None => return Err(Error::at(at, format!("{} is only allowed on a JOIN", modifier.name()))),
            }
        }
        Ok(from)
    }

    fn table_with_joins(&mut self, table: ast::TableWithJoins) -> Result<FromClause, Error> {
        let ast::TableWithJoins { relation, joins } = table;
        let first = self.table(relation)?;
        Ok(FromClause { first, joins: joins.into_iter().map(|join| self.join(join)).collect::<Result<_, _>>()? })
    }

    fn join(&mut self, join: ast::Join) -> Result<Join, Error> {
        let ast::Join { relation, global, join_operator } = join;
        self.note_unsupported(global, "GLOBAL JOIN");
        let mut join = cross_join(self.table(relation)?);
        let at = join.table.at;
        let constraint;
        (join.kind, constraint) = match join_operator {
            JoinOperator::CrossJoin(JoinConstraint::None) => return Ok(join),
            JoinOperator::Join(constraint) | JoinOperator::Inner(constraint) => (JoinKind::Inner, constraint),
            JoinOperator::Left(constraint) | JoinOperator::LeftOuter(constraint) => (JoinKind::Left, constraint),
            JoinOperator::Right(constraint) | JoinOperator::RightOuter(constraint) => (JoinKind::Right, constraint),
            JoinOperator::FullOuter(constraint) => (JoinKind::Full, constraint),
            _ => {
                let error = Error::unsupported(at, "SEMI, ANTI, ASOF, APPLY and similar joins are not supported");
                return Err(error.expected("an inner, LEFT, RIGHT, FULL or CROSS JOIN, or [NOT] EXISTS"));
            }
        };
        match constraint {
            JoinConstraint::On(on) => join.on = Some(Box::new(on)),
            JoinConstraint::Using(names) => {
                join.using = names.iter().map(|name| simple_name(name, at)).collect::<Result<_, _>>()?;
            }
            JoinConstraint::Natural => {
                self.extended_form = Some("NATURAL JOIN");
                join.using = vec![Identifier { text: "*".to_owned(), quoted: false, schema: None, at }];
            }
            JoinConstraint::None => {
                return Err(Error::at(at, "the join has no condition").expected("ON left.column = right.column"));
            }
        }
        Ok(join)
    }

    fn table(&mut self, factor: TableFactor) -> Result<TableReference, Error> {
        let unsupported = match factor {
            TableFactor::Table {
                name,
                alias,
                args: Some(ast::TableFunctionArgs { args, .. }),
                with_ordinality,
                sample: None,
                ..
            }
            | TableFactor::Function { name, alias, args, with_ordinality, .. } => {
                return self.function(simple_name(&name, self.at)?, args, with_ordinality, alias);
            }
            TableFactor::Table {
                name,
                alias,
                args: None,
                with_hints,
                version,
                with_ordinality,
                partitions,
                json_path,
                sample,
                index_hints,
            } => {
                self.note_unsupported(!with_hints.is_empty() || !index_hints.is_empty(), "WITH after a table");
                self.note_unsupported(version.is_some() || json_path.is_some(), "a version or path of a table");
                self.note_unsupported(with_ordinality, "WITH ORDINALITY without UNNEST");
                self.note_unsupported(!partitions.is_empty(), "PARTITION after a table");
                self.note_unsupported(sample.is_some(), "TABLESAMPLE");
                let parts: Vec<_> = name.0.iter().filter_map(|part| part.as_ident()).map(to_identifier).collect();
                let name = super::relation_name(&parts, parts.first().map_or(self.at, |first| first.at))?;
                if let Some(index) = self.patterns.iter().position(|(_, clause)| clause.at == name.at) {
                    let (input, clause) = self.patterns.swap_remove(index);
                    let input = Box::new(self.table(input)?);
                    let at = input.at;
                    return Ok(self.aliased(TableKind::MatchRecognize(input, Arc::new(clause)), alias, at));
                }
                return Ok(self.named(name, alias));
            }
            TableFactor::Derived { lateral, subquery, alias, sample } => {
                self.note_unsupported(sample.is_some(), "TABLESAMPLE");
                match placeholder_index(&subquery).and_then(|index| self.subqueries.get(index)) {
                    Some(query) if lateral => {
                        self.extended_form = Some("LATERAL");
                        return Ok(self.aliased(TableKind::Lateral(query.clone()), alias, query.at));
                    }
                    Some(query) => return Ok(self.aliased(TableKind::Subquery(query.clone()), alias, query.at)),
                    None => "this query in FROM",
                }
            }
            TableFactor::UNNEST { alias, array_exprs, with_offset, with_offset_alias: _, with_ordinality } => {
                self.note_unsupported(with_offset, "WITH OFFSET");
                let at = alias.as_ref().map_or(self.at, |alias| alias.name.span.start);
                return Ok(self.aliased(TableKind::Unnest { arrays: array_exprs, with_ordinality }, alias, at));
            }
            TableFactor::NestedJoin { table_with_joins, alias: None } => {
                return self.table_with_joins(*table_with_joins).map(nested);
            }
            TableFactor::NestedJoin { table_with_joins, alias } => {
                self.extended_form = Some("an alias for a join");
                let join = nested(self.table_with_joins(*table_with_joins)?);
                return Ok(self.aliased(join.kind, alias, join.at));
            }
            TableFactor::Table { args: Some(_), .. } | TableFactor::TableFunction { .. } => "this table function",
            TableFactor::JsonTable { .. } | TableFactor::OpenJsonTable { .. } => "JSON_TABLE",
            TableFactor::Pivot { .. } => "PIVOT",
            TableFactor::Unpivot { .. } | TableFactor::UnpivotExpr { .. } => "UNPIVOT",
            TableFactor::MatchRecognize { .. } => "MATCH_RECOGNIZE",
            TableFactor::XmlTable { .. } => "XMLTABLE",
            TableFactor::SemanticView { .. } => "SEMANTIC_VIEW",
        };
        let error = Error::unsupported(self.at, format!("{unsupported} is not supported"));
        Err(error.expected("a name, a subquery, a window function, UNNEST or GENERATE_SERIES in FROM"))
    }

    fn function(
        &mut self,
        name: Identifier,
        args: Vec<ast::FunctionArg>,
        with_ordinality: bool,
        alias: Option<ast::TableAlias>,
    ) -> Result<TableReference, Error> {
        let (is_series, text) = (name.matches("generate_series"), name.text.to_lowercase());
        self.extended_form = Some(if is_series { "GENERATE_SERIES in FROM" } else { "this table function" });
        if !args.iter().all(|it| matches!(it, ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(_)))) {
            let error = Error::at(name.at, format!("invalid arguments for {}", text.to_uppercase()));
            return Err(error.expected("values without names"));
        }
        if args.is_empty() && !with_ordinality && SYSTEM_RELATIONS.contains(&text.as_str()) {
            return Ok(self.named(name, alias));
        }
        let call = super::dialect::function(ast::Ident::with_span(name.at.span_to(name.at), &text), args);
        let kind = if is_series && super::values::is_constant(&call) {
            TableKind::Series {
                arguments: super::walk::operands(&call).into_iter().cloned().collect(),
                with_ordinality,
            }
        } else {
            TableKind::Unnest { arrays: vec![super::plain_call(TABLE_FUNCTION, &[&call], name.at)], with_ordinality }
        };
        let mut table = self.aliased(kind, alias, name.at);
        table.alias.get_or_insert(Identifier { text, ..name });
        Ok(table)
    }

    /// A named table, or the window function that the name is the placeholder of.
    fn named(&mut self, name: Identifier, alias: Option<ast::TableAlias>) -> TableReference {
        let at = name.at;
        let kind = match self.window_functions.iter().position(|(other, _)| *other == at) {
            Some(index) => self.window_functions.swap_remove(index).1,
            None => {
                let alias_location = alias.as_ref().map(|alias| alias.name.span.start);
                TableKind::Named(name, self.parser.take_hints(|after| after == at || Some(after) == alias_location))
            }
        };
        self.aliased(kind, alias, at)
    }

    fn aliased(&mut self, kind: TableKind, alias: Option<ast::TableAlias>, at: Location) -> TableReference {
        let Some(ast::TableAlias { explicit: _, name, columns, at: index_alias }) = alias else {
            return TableReference { kind, alias: None, columns: Vec::new(), at };
        };
        self.note_unsupported(index_alias.is_some(), "AT after an alias");
        self.note_unsupported(columns.iter().any(|column| column.data_type.is_some()), "a type in an alias");
        let columns = columns.iter().map(|column| to_identifier(&column.name)).collect();
        TableReference { kind, alias: Some(to_identifier(&name)), columns, at }
    }

    fn note_unsupported(&mut self, is_present: bool, clause: &'static str) {
        self.unsupported_clause = self.unsupported_clause.or(is_present.then_some(clause));
    }
}

fn simple_name(name: &ast::ObjectName, at: Location) -> Result<Identifier, Error> {
    match name.0.as_slice() {
        [ast::ObjectNamePart::Identifier(ident)] => Ok(to_identifier(ident)),
        _ => {
            Err(Error::unsupported(at, format!("the qualified name '{name}' is not supported here")).expected("a name"))
        }
    }
}

pub(crate) fn cross_join(table: TableReference) -> Join {
    Join { kind: JoinKind::Inner, table, on: None, using: Vec::new(), wait_ms: None, as_of: None, within: None }
}

fn nested(from: FromClause) -> TableReference {
    TableReference { at: from.first.at, kind: TableKind::Nested(Box::new(from)), alias: None, columns: Vec::new() }
}

/// The join whose table is the last one before a location, or else the first join.
fn join_before(from: &mut FromClause, at: Location) -> Option<&mut Join> {
    let mut candidates = from.joins.iter().enumerate().filter(|(_, join)| !join.is_unnest());
    let last_before = candidates.clone().rfind(|(_, join)| join.table.at < at).map(|(index, _)| index);
    let first = candidates.next().map(|(index, _)| index);
    if last_before.is_none()
        && let TableKind::Nested(inner) = &mut from.first.kind
    {
        return join_before(inner, at);
    }
    let join = &mut from.joins[last_before.or(first)?];
    match join.table.kind {
        TableKind::Nested(ref mut inner) => join_before(inner, at),
        _ => Some(join),
    }
}
