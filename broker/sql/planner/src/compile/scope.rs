//! The columns that an expression can refer to.

mod case;
mod outer;

use super::catalog::Definition;
use super::context::CompileContext;
use super::logical::lineage::Lineage;
use super::session::{DialectRules, Session};
use crate::sql::{Error, Identifier, to_identifier};
use leat_plan::Column;
use leat_plan::graph::SortKey;
use leat_values::SqlState;
use leat_values::expr::Expr;
use leat_values::value::Type;
use sqlparser::ast::{self, ObjectNamePart, SelectItem, SelectItemQualifiedWildcardKind};
use std::cell::RefCell;
use std::rc::Rc;

/// An expression and its type.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct TypedExpr {
    pub(super) expr: Expr,
    pub(super) data_type: Type,
}

impl TypedExpr {
    pub(super) fn new(expr: Expr, data_type: Type) -> TypedExpr {
        TypedExpr { expr, data_type }
    }
}

/// The columns that are visible in a query over one stream or table: its declared columns, then the
/// pseudo columns, then exploded array elements.
#[derive(Debug, Clone)]
pub(super) struct Scope {
    /// The rules for expressions over this row.
    pub(super) rules: DialectRules,
    pub(super) context: CompileContext,
    columns: Vec<(String, TypedExpr)>,
    /// Number of declared columns, which are those that `*` includes.
    declared_count: usize,
    /// For a table: the declared columns that determine the others.
    pub(super) primary_key: Vec<usize>,
    /// The timestamp of the row's record.
    record_time: Option<Expr>,
    /// Names that can qualify a column.
    qualifiers: Vec<String>,
    /// For a joined row: the index of the table's first column, and the names that can qualify the
    /// table's columns.
    joined_table: Option<(usize, Vec<String>)>,
    /// Each row becomes one row for each element of these arrays.
    exploded_arrays: RefCell<Vec<TypedExpr>>,
    /// The position of the first array's element in the row; `None` if no array can be exploded.
    first_element_column: Option<usize>,
    /// For a joined row of a graph: the scope of each table.
    sides: Vec<Scope>,
    /// For a side of a join: its columns are named as ksqlDB names them in every kind of join.
    pub(super) has_ksql_names: bool,
    /// The alias after `identifier.case`, by which ksqlDB prefixes the names.
    pub(super) ksql_alias: Option<String>,
    /// The first hidden column is the key of a join.
    has_synthetic_key: bool,
    /// For a correlated subquery: where the names that this scope lacks are resolved.
    outer: Option<Rc<Scope>>,
    /// For an enclosing query: the level of the references to it.
    level: Option<usize>,
    /// For a group row: the names of the rows that were aggregated.
    grouped_rows: Option<Rc<Scope>>,
    /// Expressions whose values an earlier operator has computed.
    computed: Vec<(ast::Expr, TypedExpr)>,
    /// The `ORDER BY` of the subquery that has these rows, for the calls that depend on row order.
    pub(super) row_order: Vec<(TypedExpr, SortKey)>,
    /// A join or `UNNEST` has discarded such an order.
    pub(super) has_lost_order: bool,
    /// The table is a join with an alias, so several columns can have one name.
    pub(super) is_aliased_join: bool,
    /// Errors are discarded, so searching for similar names would only take time.
    pub(super) is_tentative: bool,
    /// The logical types of the row. In a graph, they are set where aggregates are compiled, and
    /// in the postgresql dialect after each step that adds columns.
    pub(super) lineage: Lineage,
    /// The node that `lineage` is up to date for.
    pub(super) traced_node: Option<usize>,
    /// In the condition of a join: the first column of the right side, and its types.
    pub(super) right_lineage: Option<(usize, Lineage)>,
}

/// The pseudo columns. They follow a definition's columns in this order.
pub(super) const PSEUDO_COLUMNS: [(&str, leat_plan::ColumnOrigin); 3] = [
    ("ROWTIME", leat_plan::ColumnOrigin::RowTime),
    ("ROWPARTITION", leat_plan::ColumnOrigin::RowPartition),
    ("ROWOFFSET", leat_plan::ColumnOrigin::RowOffset),
];

/// The names that can qualify a definition's columns.
fn qualifiers_of(definition: &Definition, alias: Option<&Identifier>) -> Vec<String> {
    std::iter::once(&definition.name).chain(&definition.alias).chain(alias.map(|alias| &alias.text)).cloned().collect()
}

impl Scope {
    /// Creates the scope of a stream or table, with the alias that the query gives it.
    pub(super) fn new(
        definition: &Definition,
        alias: Option<&Identifier>,
        session: &Session,
        context: &CompileContext,
    ) -> Scope {
        let mut columns: Vec<(String, TypedExpr)> = Vec::new();
        for (index, column) in definition.columns.iter().enumerate() {
            let expr = column.computed.clone().unwrap_or(Expr::Column(index));
            let value = TypedExpr::new(expr, column.data_type.clone());
            let value = if column.is_read_as_text { super::legacy::types::loaded::as_text(value) } else { value };
            columns.push((column.name.clone(), value));
        }
        let declared_count = columns.len();
        for (index, (name, _)) in PSEUDO_COLUMNS.iter().enumerate() {
            let event_time =
                definition.event_time.clone().filter(|_| *name == "ROWTIME" && definition.has_event_rowtime());
            columns.push((
                (*name).to_owned(),
                TypedExpr::new(event_time.unwrap_or(Expr::Column(declared_count + index)), Type::BigInt),
            ));
        }
        Scope {
            first_element_column: Some(columns.len()),
            columns,
            declared_count,
            record_time: Some(Expr::Column(declared_count)),
            qualifiers: qualifiers_of(definition, alias),
            lineage: Lineage::of_definition(definition),
            ..Scope::empty(session.rules(definition.dialect), context)
        }
    }

    /// A scope without columns, for constant expressions.
    pub(super) fn empty(rules: DialectRules, context: &CompileContext) -> Scope {
        Scope {
            rules,
            context: context.clone(),
            columns: Vec::new(),
            declared_count: 0,
            primary_key: Vec::new(),
            record_time: None,
            qualifiers: Vec::new(),
            joined_table: None,
            exploded_arrays: RefCell::default(),
            first_element_column: None,
            sides: Vec::new(),
            has_ksql_names: false,
            ksql_alias: None,
            has_synthetic_key: false,
            outer: None,
            level: None,
            grouped_rows: None,
            computed: Vec::new(),
            row_order: Vec::new(),
            has_lost_order: false,
            is_aliased_join: false,
            is_tentative: false,
            lineage: Lineage::default(),
            traced_node: None,
            right_lineage: None,
        }
    }

    /// The scope of a relation in a graph. `*` does not include the `hidden` columns.
    pub(super) fn of_columns(
        rules: DialectRules,
        mut columns: Vec<(String, TypedExpr)>,
        hidden: Vec<(String, TypedExpr)>,
        record_time: Option<usize>,
        context: &CompileContext,
    ) -> Scope {
        let declared_count = columns.len();
        columns.extend(hidden);
        Scope { columns, declared_count, record_time: record_time.map(Expr::Column), ..Scope::empty(rules, context) }
    }

    /// The scope of a joined row. Each of the `merged` columns replaces those of its name (`USING`).
    pub(super) fn joined(left: Scope, right: Scope, merged: Vec<(String, TypedExpr)>) -> Scope {
        let both = [&left, &right];
        let declared = both.iter().flat_map(|side| side.unmerged_columns(&merged));
        let declared = merged.iter().cloned().chain(declared).collect();
        let hidden = both.iter().flat_map(|side| &side.columns[side.declared_count..]).cloned().collect();
        let mut scope = Scope::of_columns(left.rules, declared, hidden, None, &left.context);
        scope.record_time.clone_from(&left.record_time);
        scope.rules.has_zoned_columns |= right.rules.has_zoned_columns;
        for mut side in [left, right] {
            scope.has_lost_order |= side.has_lost_order || !side.row_order.is_empty();
            scope.outer = scope.outer.or(side.outer.take());
            scope.computed.append(&mut side.computed);
            if side.sides.is_empty() {
                scope.sides.push(side);
            } else {
                scope.sides.extend(side.sides);
            }
        }
        scope
    }

    /// Lets expressions apply the coercions of these sources' columns.
    pub(super) fn allow_coercions<'a>(&mut self, sources: impl IntoIterator<Item = &'a Definition>) {
        self.rules.has_coercible_columns =
            self.rules.corrections.coerces_inferred_columns && sources.into_iter().any(super::coercion::is_coercible);
    }

    /// The scopes of the joined tables; empty without a join.
    pub(super) fn sides(&self) -> &[Scope] {
        &self.sides
    }

    /// Whether a value is a column of a table whose whole primary key is among `keys`.
    pub(super) fn is_determined_by(&self, value: &Expr, keys: &[leat_plan::Field]) -> bool {
        let is_key = |&index: &usize| keys.iter().any(|key| key.expr == self.columns[index].1.expr);
        let has_key = !self.primary_key.is_empty() && self.primary_key.iter().all(is_key);
        (has_key && self.declared_columns().any(|(_, (_, column))| column.expr == *value))
            || self.sides.iter().any(|side| side.is_determined_by(value, keys))
    }

    /// Marks the sides of a join; see [`Scope::has_ksql_names`].
    pub(super) fn use_ksql_names(&mut self) {
        self.sides.iter_mut().for_each(|side| side.has_ksql_names = true);
    }

    /// Names the key of a join that no column of a source equals.
    pub(super) fn add_synthetic_key(&mut self, name: String, value: TypedExpr) {
        self.columns.insert(self.declared_count, (name, value));
        self.has_synthetic_key = true;
    }

    pub(super) fn synthetic_key(&self) -> Option<&(String, TypedExpr)> {
        self.columns.get(self.declared_count).filter(|_| self.has_synthetic_key)
    }

    /// Returns this scope under these names, of which the last is its alias.
    pub(super) fn qualified(self, qualifiers: Vec<String>) -> Scope {
        Scope { qualifiers, ..self }
    }

    /// Returns this scope such that it collects the arrays of `EXPLODE`.
    pub(super) fn with_elements_from(self, first_element_column: usize) -> Scope {
        Scope { first_element_column: Some(first_element_column), ..self }
    }

    /// Renames the columns that `*` includes.
    pub(super) fn rename(&mut self, names: impl IntoIterator<Item = String>) {
        self.columns[..self.declared_count].iter_mut().zip(names).for_each(|((old, _), new)| *old = new);
    }

    /// Adds columns that `*` includes. They hide those of the same name.
    pub(super) fn declare(&mut self, columns: Vec<(String, TypedExpr)>) {
        self.primary_key.clear();
        for (name, typed) in columns {
            if let Some(index) = self.columns.iter().position(|(other, _)| other.eq_ignore_ascii_case(&name)) {
                self.columns.remove(index);
                self.declared_count -= usize::from(index < self.declared_count);
            }
            self.columns.insert(self.declared_count, (name, typed));
            self.declared_count += 1;
        }
    }

    /// Adds columns that `*` does not include.
    pub(super) fn add_hidden(&mut self, fields: &[leat_plan::Field]) {
        for (index, field) in fields.iter().enumerate() {
            let value = TypedExpr::new(field.expr.clone(), field.data_type.clone());
            self.columns.insert(self.declared_count + index, (field.name.clone(), value));
        }
    }

    /// Calls `visit` with the name and value of each column, including those of joined tables.
    pub(super) fn for_each_value(&mut self, visit: &mut dyn FnMut(&str, &mut TypedExpr)) {
        self.columns.iter_mut().for_each(|(name, value)| visit(name, value));
        self.sides.iter_mut().for_each(|side| side.for_each_value(visit));
    }

    /// Records that the row has the value of an expression.
    pub(super) fn add_computed(&mut self, expr: &ast::Expr, value: TypedExpr) {
        self.computed.push((expr.clone(), value));
    }

    pub(super) fn find_computed(&self, expr: &ast::Expr) -> Option<&TypedExpr> {
        self.computed.iter().find(|(other, _)| other == expr).map(|(_, value)| value)
    }

    /// The timestamp of the row's record. `PROCTIME()` returns it, because it is the same on every
    /// replay.
    pub(super) fn record_time(&self) -> Option<TypedExpr> {
        self.record_time.clone().map(|record_time| TypedExpr::new(record_time, Type::Timestamp))
    }

    /// Marks the columns from `first_table_column` on as belonging to `table`, under their original
    /// names.
    pub(super) fn with_joined_table(
        mut self,
        first_table_column: usize,
        table: &Definition,
        alias: Option<&Identifier>,
    ) -> Scope {
        for ((name, _), column) in self.columns[first_table_column..].iter_mut().zip(&table.columns) {
            name.clone_from(&column.name);
        }
        self.joined_table = Some((first_table_column, qualifiers_of(table, alias)));
        self
    }

    /// The name by which the query refers to the source: its alias, or else its name.
    pub(super) fn source_alias(&self) -> &str {
        self.ksql_alias.as_ref().filter(|_| self.has_ksql_names).or(self.qualifiers.last()).map_or("", String::as_str)
    }

    /// The columns that `*` includes.
    pub(super) fn declared_columns(&self) -> impl Iterator<Item = (usize, &(String, TypedExpr))> {
        self.columns.iter().enumerate().take(self.declared_count)
    }

    pub(super) fn is_qualifier(&self, name: &Identifier) -> bool {
        let joined_table = self.joined_table.iter().flat_map(|(_, tables)| tables);
        self.qualifiers.iter().chain(joined_table).any(|table| name.matches(table))
            || self.sides.iter().chain(self.outer.as_deref()).any(|scope| scope.is_qualifier(name))
    }

    /// The joined table or the enclosing scope that a qualifier refers to, if it is not this scope.
    fn qualified_scope(&self, name: &Identifier) -> Result<Option<&Scope>, Error> {
        self.check_qualifier_case(name)?;
        let by_alias: Vec<&Scope> = self.sides.iter().filter(|side| name.matches(side.source_alias())).collect();
        let outer =
            self.outer.as_deref().filter(|outer| !name.matches(self.source_alias()) && outer.is_qualifier(name));
        let by_name = || self.sides.iter().filter(|side| side.is_qualifier(name)).collect();
        match if by_alias.is_empty() && outer.is_none() { by_name() } else { by_alias }.as_slice() {
            [] => Ok(outer),
            [side] => Ok(Some(side)),
            _ => Err(Error::of(
                SqlState::DUPLICATE_ALIAS,
                name.at,
                format!("several tables in FROM are named '{}'", name.text),
            )
            .expected("aliases")),
        }
    }

    /// Whether `qualifier` can qualify the column at `index`.
    fn is_qualified_by(&self, index: usize, qualifier: &Identifier) -> bool {
        let qualifiers = match &self.joined_table {
            Some((first_table_column, qualifiers)) if (*first_table_column..self.declared_count).contains(&index) => {
                qualifiers
            }
            _ => &self.qualifiers,
        };
        qualifiers.iter().any(|other| qualifier.matches(other))
    }

    /// The columns that `*` or `name.*` includes.
    pub(super) fn wildcard_columns(
        &self,
        wildcard: &SelectItem,
    ) -> impl Iterator<Item = (usize, &(String, TypedExpr))> {
        let qualifier = match wildcard {
            SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), _) => {
                name.0.first().and_then(ObjectNamePart::as_ident).map(to_identifier)
            }
            _ => None,
        };
        let side = qualifier.as_ref().and_then(|qualifier| self.qualified_scope(qualifier).ok().flatten());
        side.unwrap_or(self).declared_columns().filter(move |(index, _)| {
            qualifier
                .as_ref()
                .is_none_or(|qualifier| self.joined_table.is_none() || self.is_qualified_by(*index, qualifier))
        })
    }

    /// Whether `*` or `name.*` includes this scope's columns.
    pub(super) fn matches_wildcard(&self, wildcard: &SelectItem) -> bool {
        match wildcard {
            SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), _) => {
                let qualifier = name.0.first().and_then(ObjectNamePart::as_ident);
                qualifier.is_some_and(|qualifier| self.is_qualifier(&to_identifier(qualifier)))
            }
            _ => true,
        }
    }

    /// Returns this scope with all column indexes increased by `offset`.
    pub(super) fn shifted(mut self, offset: usize) -> Scope {
        self.columns.iter_mut().for_each(|(_, typed)| typed.expr.map_columns(&|index| index + offset));
        self.record_time.iter_mut().for_each(|record_time| record_time.map_columns(&|index| index + offset));
        self.computed.iter_mut().for_each(|(_, typed)| typed.expr.map_columns(&|index| index + offset));
        self.sides = self.sides.into_iter().map(|side| side.shifted(offset)).collect();
        self
    }

    /// Whether a declared column, as opposed to a pseudo column, has this name.
    pub(super) fn has_declared(&self, name: &Identifier) -> bool {
        self.declared_columns().any(|(_, (column_name, _))| name.matches(column_name))
    }

    /// Looks up a column by name: an exact match, or else a case-insensitive one if the name is
    /// unquoted.
    pub(super) fn find(&self, name: &Identifier) -> Option<&TypedExpr> {
        let folded = self.folded_name(name);
        let name = folded.as_ref().unwrap_or(name);
        let exact = self.columns.iter().find(|(other, _)| *other == name.text);
        exact.or_else(|| self.columns.iter().find(|(other, _)| name.matches(other))).map(|(_, typed)| typed)
    }

    /// Resolves a qualified column name.
    pub(super) fn qualified_column(&self, table: &Identifier, name: &Identifier) -> Result<TypedExpr, Error> {
        if let Some(scope) = self.qualified_scope(table)? {
            return scope.qualified_column(table, name);
        }
        if self.outer.is_some() && self.find(name).is_none() {
            return Err(Error::of(
                SqlState::UNDEFINED_COLUMN,
                name.at,
                format!("'{}' has no column '{}'", table.text, name.text),
            ));
        }
        let mut table_columns = self.columns.iter().enumerate().filter(|(at, _)| self.is_qualified_by(*at, table));
        match table_columns.find(|(_, (other, _))| name.matches(other)) {
            Some((_, (_, typed))) if self.joined_table.is_some() => Ok(typed.clone()),
            None if self.joined_table.is_some() => Err(Error::of(
                SqlState::UNDEFINED_COLUMN,
                name.at,
                format!("'{}' has no column '{}'", table.text, name.text),
            )),
            _ => self.nearest_column(name),
        }
    }

    /// Like [`Scope::find`], but fails if the name is unknown or ambiguous.
    pub(super) fn column(&self, name: &Identifier) -> Result<TypedExpr, Error> {
        self.check_column_case(name)?;
        self.nearest_column(name)
    }

    fn nearest_column(&self, name: &Identifier) -> Result<TypedExpr, Error> {
        let folded = self.folded_name(name);
        let name = folded.as_ref().unwrap_or(name);
        if let Some((first_table_column, _)) = &self.joined_table {
            let (stream, table) = self.columns[..self.declared_count].split_at(*first_table_column);
            if [stream, table].iter().all(|side| side.iter().any(|(other, _)| name.matches(other))) {
                let error = Error::of(
                    SqlState::AMBIGUOUS_COLUMN,
                    name.at,
                    format!("both sides of the join have a column '{}'", name.text),
                );
                return Err(error.expected("a qualified name, like source.column"));
            }
        }
        if self.find(name).is_none()
            && let Some(outer) = self.chain().find(|scope| scope.find(name).is_some())
        {
            return outer.column(name);
        }
        let matching = self.columns[..self.declared_count].iter().filter(|(other, _)| name.matches(other));
        let has_aliased_join = self.sides.iter().chain([self]).any(|table| table.is_aliased_join);
        if (has_aliased_join || self.sides.iter().filter(|side| side.has_declared(name)).count() > 1)
            && matching.count() > 1
        {
            let error = Error::of(
                SqlState::AMBIGUOUS_COLUMN,
                name.at,
                format!("both sides of the join have a column '{}'", name.text),
            );
            return Err(error.expected("a qualified name, like source.column"));
        }
        if self.find(name).is_some_and(|column| column.expr == outer::UNGROUPED) {
            let message = format!("'{}' of the enclosing query is neither in GROUP BY nor in an aggregate", name.text);
            return Err(Error::of(SqlState::GROUPING_ERROR, name.at, message)
                .expected("that column in its GROUP BY, or an aggregate of it"));
        }
        self.find(name).cloned().ok_or_else(|| {
            let error = Error::of(SqlState::UNDEFINED_COLUMN, name.at, format!("there is no column '{}'", name.text));
            let differs_in_case = || self.columns.iter().any(|(other, _)| other.eq_ignore_ascii_case(&name.text));
            let error = if name.quoted && !differs_in_case() {
                error.expected("a column, or single quotes around a string")
            } else {
                error
            };
            let columns = self.chain().filter(|_| !self.is_tentative).flat_map(|scope| &scope.columns);
            error.suggest(&name.text, columns.map(|(name, _)| name.as_str()))
        })
    }

    /// Expands each row into one row per element of `array`, and returns that element's column.
    /// Several arrays are zipped, as in ksqlDB.
    pub(super) fn explode(&self, array: TypedExpr, at: sqlparser::tokenizer::Location) -> Result<TypedExpr, Error> {
        let Type::Array(element_type) = array.data_type.clone() else {
            return Err(Error::at(at, format!("{} has no elements", array.data_type)).expected("an array"));
        };
        let Some(first_element_column) = self.first_element_column else {
            return Err(Error::at(at, "an array cannot be exploded here").expected("EXPLODE in a SELECT list"));
        };
        let mut explode = self.exploded_arrays.borrow_mut();
        let existing = explode.iter().position(|other| *other == array);
        if existing.is_none() && !explode.is_empty() && !self.rules.explodes_several_arrays {
            return Err(Error::at(at, "only one array can be exploded"));
        }
        let index = existing.unwrap_or(explode.len());
        if existing.is_none() {
            explode.push(array);
        }
        Ok(TypedExpr::new(Expr::Column(first_element_column + index), *element_type))
    }

    /// Adds the elements of `array` as a named column.
    pub(super) fn unnest(&mut self, array: TypedExpr, name: &Identifier) -> Result<(), Error> {
        let element = self.explode(array, name.at)?;
        self.columns.push((name.text.clone(), element));
        Ok(())
    }

    /// The arrays that are exploded.
    pub(super) fn into_exploded(self) -> Vec<TypedExpr> {
        self.exploded_arrays.into_inner()
    }

    pub(super) fn exploded(&self) -> Vec<Expr> {
        self.exploded_arrays.borrow().iter().map(|typed| typed.expr.clone()).collect()
    }
}

/// Keeps only the columns that the expressions use, and renumbers them in the expressions.
pub(super) fn prune(definition: &Definition, expressions: &mut [&mut Expr]) -> Vec<Column> {
    let declared_count = definition.columns.len();
    let first_element_column = declared_count + PSEUDO_COLUMNS.len();
    let mut used = std::collections::BTreeSet::new();
    for expr in expressions.iter() {
        expr.for_each_column(&mut |index| {
            used.insert(index);
        });
    }
    let used_indexes: Vec<usize> = used.into_iter().filter(|index| *index < first_element_column).collect();
    // Exploded array elements are numbered after the remaining columns.
    let new_index = |index: usize| {
        used_indexes
            .binary_search(&index)
            .unwrap_or_else(|_| used_indexes.len() + index.saturating_sub(first_element_column))
    };
    for expr in expressions.iter_mut() {
        expr.map_columns(&new_index);
    }
    let column = |index: &usize| match definition.columns.get(*index) {
        Some(column) => {
            Column { name: column.name.clone(), data_type: column.data_type.clone(), origin: column.origin.clone() }
        }
        None => {
            let (name, origin) = &PSEUDO_COLUMNS[index - declared_count];
            Column { name: (*name).to_owned(), data_type: Type::BigInt, origin: origin.clone() }
        }
    };
    used_indexes.iter().map(column).collect()
}
