//! Finds what a broker of feature level 4 would not understand in a statement. Such a broker runs the
//! stored graph, and compiles the stored text again.
//!
//! The lists beside this file are those of release 0.3.0 and never grow, so whatever is added later is
//! found without a change here. If a stored type is renamed, rename it in `types.txt`.

use super::legacy::lower;
use super::{Action, Catalog, DIALECT_SETTING, Dialect, MATERIALIZED_SETTING, Session, bind, compile};
use crate::sql::walk::{find_all, function_name};
use crate::sql::{ColumnOrigin, Query, Statement, StatementKind, parse_type_name};
use leat_plan::{Emit, PhysicalPlan, Plan, StoredNames};
use leat_values::value::Type;
use sqlparser::ast::{BinaryOperator as Operator, Expr, UnaryOperator};

/// Each line has a type of the stored plan, followed by some of its variants and fields.
const TYPES: &str = include_str!("types.txt");
const OVERLOADS: &str = include_str!("overloads.txt");
/// The names that can be called. A plan lacks those of aliases, rewrites and folded constants.
const FUNCTIONS: &str = include_str!("functions.txt");

/// Describes a part of a statement that needs feature level 5, if the statement is stored and has one.
pub fn newer_feature(statement: &Statement, action: &Action, catalog: &Catalog, session: &Session) -> Option<String> {
    let exprs: Vec<&Expr> = match (&statement.kind, action) {
        (StatementKind::Explain(statement), Action::Explain(compiled)) => {
            return newer_feature(statement, &compiled.action, catalog, session);
        }
        (StatementKind::CreateAs(_) | StatementKind::InsertSelect { .. }, _)
            if session.get(DIALECT_SETTING).is_some() =>
        {
            return Some("A view or pipeline with SET 'dialect'".to_owned());
        }
        (StatementKind::Define(_) | StatementKind::CreateAs(_) | StatementKind::InsertSelect { .. }, _)
            if statement.kind.has_qualified_name() =>
        {
            return Some("A name with a schema".to_owned());
        }
        (_, Action::Define { definition, .. }) if definition.dialect == Dialect::Postgres => {
            return Some("The dialect postgresql".to_owned());
        }
        (StatementKind::Define(define), _)
            if define.settings.iter().any(|it| it.name == "dialect" && it.value.eq_ignore_ascii_case("ksql")) =>
        {
            return Some("The name 'ksql' for the dialect 'ksqldb'".to_owned());
        }
        (StatementKind::Define(define), _) if define.columns.iter().any(|it| has_interval(&it.data_type.data_type)) => {
            return Some("The type INTERVAL".to_owned());
        }
        (StatementKind::Define(define), _)
            if let Some(column) = define.columns.iter().find(|it| it.data_type.is_extension) =>
        {
            return Some(format!("The type of column '{}'", column.name.text));
        }
        (StatementKind::Define(define), _)
            if define.settings.iter().any(|it| it.name.ends_with("debezium-json.database-types")) =>
        {
            return Some("The option 'debezium-json.database-types'".to_owned());
        }
        (StatementKind::CreateType { name, data_type, .. }, _) if data_type.is_extension => {
            return Some(format!("The definition of type '{}'", name.text));
        }
        (StatementKind::CreateType { data_type, .. }, _) if has_interval(&data_type.data_type) => {
            return Some("The type INTERVAL".to_owned());
        }
        (StatementKind::CreateAs(create), _) => create.query.all_expressions(),
        (StatementKind::InsertSelect { query, .. }, _) => query.all_expressions(),
        (StatementKind::Define(define), _) => {
            let computed = define.columns.iter().filter_map(|column| match &column.origin {
                ColumnOrigin::Computed(expr) => Some(&**expr),
                _ => None,
            });
            computed.chain(define.watermark.iter().map(|(_, expr)| expr)).collect()
        }
        _ => return None,
    };
    if let Some(expr) = find_all(exprs, |expr| !is_known_syntax(expr)).first() {
        return Some(match function_name(expr) {
            Some(name) => format!("The function {name}"),
            None => format!("The expression '{}'", leat_values::expr::shorten(&expr.to_string())),
        });
    }
    let view = matches!(action, Action::DefineView { .. }).then(|| view_plan(statement, catalog, session)).flatten();
    match stored_names(view.as_ref().unwrap_or(action)) {
        Ok(names) => unknown_name(&names),
        Err(_) => Some("A constant of this statement".to_owned()),
    }
}

/// Describes a name of a stored plan that feature level 4 lacks.
pub fn unknown_name(names: &StoredNames) -> Option<String> {
    if let Some(id) = names.overloads.iter().find(|id| !OVERLOADS.lines().any(|known| known == id.as_str())) {
        return Some(format!("The function {}", id.split_once(' ').map_or(id.as_str(), |(_, signature)| signature)));
    }
    let is_known = |owner: &str, name: &str| {
        let mut lines = TYPES.lines().filter_map(|line| line.split_once(": "));
        lines.any(|(known, members)| known == owner && members.split(' ').any(|member| member == name))
    };
    let (owner, name) = names.variants.iter().chain(&names.fields).find(|(owner, name)| !is_known(owner, name))?;
    Some(format!("The plan of this statement, which has {owner}::{name},"))
}

/// The pipeline of a view, or its query if it cannot have a topic.
fn view_plan(statement: &Statement, catalog: &Catalog, session: &Session) -> Option<Action> {
    let StatementKind::CreateAs(create) = &statement.kind else { return None };
    let mut materialized = session.clone();
    materialized.set(MATERIALIZED_SETTING, Some("true"));
    let compiled = compile(statement, catalog, &materialized).or_else(|_| {
        let query = Query { emit: Some((Emit::Changes, statement.at)), ..(*create.query).clone() };
        bind::client_query(&query, catalog, session, true)
    });
    compiled.ok().map(|compiled| compiled.action)
}

fn stored_names(action: &Action) -> Result<StoredNames, std::fmt::Error> {
    let (mut names, mut linear_plans) = (StoredNames::default(), Vec::<&Plan>::new());
    match action {
        Action::Create { plan, .. } | Action::Insert { plan, .. } => match plan {
            PhysicalPlan::Graph(graph) => names.add(&**graph)?,
            PhysicalPlan::Linear(plan) => linear_plans.push(plan),
        },
        Action::Query(query) => names.add(&query.graph)?,
        Action::Define { definition, .. } => {
            names.add(&definition.event_time)?;
            definition.columns.iter().try_for_each(|it| names.add(&(&it.data_type, &it.origin, &it.computed)))?;
        }
        _ => {}
    }
    if let Action::Create { upstream_join: Some(join), .. } = action {
        linear_plans.push(&join.0);
    }
    // A linear plan is not stored. Its graph has the same functions, but fields of its own.
    for plan in linear_plans {
        names.add(&lower(plan))?;
        names.fields.clear();
    }
    Ok(names)
}

fn has_interval(data_type: &Type) -> bool {
    match data_type {
        Type::Array(element) => has_interval(element),
        Type::Map(key, value) => has_interval(key) || has_interval(value),
        Type::Struct(fields) => fields.iter().any(|(_, field)| has_interval(field)),
        other => *other == Type::Interval,
    }
}

fn is_known_type(data_type: &sqlparser::ast::DataType) -> bool {
    let name = parse_type_name(&data_type.to_string(), sqlparser::tokenizer::Location::new(0, 0));
    !name.is_ok_and(|name| name.is_extension || has_interval(&name.data_type))
}

#[rustfmt::skip]
fn is_known_syntax(expr: &Expr) -> bool {
    match expr {
        Expr::Function(call) => {
            let name = call.name.to_string();
            FUNCTIONS.split_whitespace().any(|known| known.eq_ignore_ascii_case(&name))
        }
        Expr::Cast { data_type, .. } => is_known_type(data_type),
        Expr::TypedString(literal) => is_known_type(&literal.data_type),
        Expr::UnaryOp { op, .. } => matches!(op, UnaryOperator::Not | UnaryOperator::Plus | UnaryOperator::Minus),
        Expr::BinaryOp { op, .. } => matches!(
            op,
            Operator::And | Operator::Or | Operator::Arrow | Operator::Overlaps | Operator::StringConcat
                | Operator::Plus | Operator::Minus | Operator::Multiply | Operator::Divide | Operator::Modulo
                | Operator::Eq | Operator::NotEq | Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq
        ),
        Expr::Identifier(_) | Expr::CompoundIdentifier(_) | Expr::CompoundFieldAccess { .. } | Expr::Nested(_)
        | Expr::Value(_) | Expr::Interval(_) | Expr::Array(_) | Expr::Tuple(_)
        | Expr::Case { .. } | Expr::Between { .. } | Expr::InList { .. } | Expr::IsJson { .. }
        | Expr::IsNull(_) | Expr::IsNotNull(_) | Expr::IsUnknown(_) | Expr::IsNotUnknown(_)
        | Expr::IsTrue(_) | Expr::IsNotTrue(_) | Expr::IsFalse(_) | Expr::IsNotFalse(_)
        | Expr::IsDistinctFrom(..) | Expr::IsNotDistinctFrom(..)
        | Expr::Like { any: false, .. } | Expr::ILike { any: false, .. } | Expr::SimilarTo { .. }
        | Expr::Extract { .. } | Expr::Ceil { .. } | Expr::Floor { .. } | Expr::Position { .. }
        | Expr::Overlay { .. } | Expr::Substring { .. } | Expr::Trim { .. }
        | Expr::Subquery(_) | Expr::Exists { .. } | Expr::InSubquery { .. } => true,
        _ => false,
    }
}
