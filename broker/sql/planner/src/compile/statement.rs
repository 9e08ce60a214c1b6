//! Compiles each kind of statement.

use super::catalog::{Catalog, Definition, Dialect};
use super::context::CompileContext;
use super::edition::needs_newer_rules;
use super::insert::resolve_source;
use super::schemas::{self, FormatOptions};
use super::session::{self, Session};
use super::source::{Options, define};
use super::{Action, Compiled, bind, legacy, logical};
use crate::notice::{Code, Notice};
use crate::sql::{CreateAs, Error, Identifier, ObjectKind, Query, Statement, StatementKind};
use leat_plan::{Conventions, Encoding, Field, Format, KeyWindow, KeyWindowKind, Output, ProtobufNulls};
use leat_values::SqlState;

/// Compiles a statement against a catalog and a session.
///
/// # Errors
/// Returns an error with its position in the script if the statement is invalid.
pub fn compile(statement: &Statement, catalog: &Catalog, session: &Session) -> Result<Compiled, Error> {
    compile_once(statement, catalog, session, false, &CompileContext::new(statement, catalog))
}

/// The memory of a constant, and of all rows of a `VALUES`. It is the same on all brokers.
const CONSTANT_BYTES_MAX: usize = 32 << 20;

/// One pass over a statement. Limits the constants that it evaluates, and gives its error a position.
pub(super) fn compile_once(
    statement: &Statement,
    catalog: &Catalog,
    session: &Session,
    until_end: bool,
    context: &CompileContext,
) -> Result<Compiled, Error> {
    *context.expansion() = super::user_function::Expansion::default();
    let aliased = catalog.with_aliases(session.aliases());
    let catalog = aliased.as_ref().unwrap_or(catalog);
    let precise =
        session.corrections().has_logical_types.then(|| catalog.with_declared_precision(&statement.kind)).flatten();
    let compile = || -> Result<Compiled, Error> {
        let _functions = super::user_function::enter(session, context)?;
        check_table_case(&statement.without_explain().kind, catalog, session)?;
        let with_notices =
            |catalog: &Catalog| context.collect(|| plan(statement, catalog, session, until_end, context));
        let sources = precise.as_ref().unwrap_or(catalog);
        let mut compiled = match session.corrections().coerces_inferred_columns {
            true => with_notices(super::coercion::annotate(statement, sources, session).as_ref().unwrap_or(sources))?,
            false => legacy::types::choose(statement, sources, session, &with_notices)?,
        };
        if let Action::Query(query) = &mut compiled.action {
            query.timestamps.take_if(|_| session.has_standard_encoding());
        }
        session.apply_readers(&mut compiled.action, catalog);
        session.apply_to_target(&mut compiled.action, &mut compiled.notices);
        Ok(compiled)
    };
    let compiled = leat_values::guard::run_with_limit(CONSTANT_BYTES_MAX, compile).unwrap_or_else(|reason| {
        Err(Error::of(SqlState::STATEMENT_TOO_COMPLEX, statement.at, format!("the statement is too large: {reason}")))
    });
    compiled.map_err(|error| {
        let error = if error.line == 0 {
            Error { line: statement.at.line, column: statement.at.column, ..error }
        } else {
            error
        };
        error.with_source(&statement.script)
    })
}

fn plan(
    statement: &Statement,
    catalog: &Catalog,
    session: &Session,
    until_end: bool,
    context: &CompileContext,
) -> Result<Compiled, Error> {
    let mut compiled = match &statement.kind {
        _ if let Some(query) = statement.analyzed_query() => analyze(query, catalog, session, context)?,
        StatementKind::Select(query) if until_end && !query.order_by.is_empty() => {
            select(query, catalog, session, true, context)?
        }
        kind => action(kind, catalog, session, context)?,
    };
    // These say when a continuous query emits rows. Those of the context follow.
    if until_end && matches!(compiled.action, Action::Query(_)) {
        compiled.notices.clear();
    }
    Ok(compiled)
}

fn action(
    kind: &StatementKind,
    catalog: &Catalog,
    session: &Session,
    context: &CompileContext,
) -> Result<Compiled, Error> {
    let mut compiled = compile_kind(kind, catalog, session, context)?;
    if session.corrections().has_logical_types {
        logical::output::finish(&mut compiled.action, catalog, context)?;
    }
    Ok(compiled)
}

fn compile_kind(
    kind: &StatementKind,
    catalog: &Catalog,
    session: &Session,
    context: &CompileContext,
) -> Result<Compiled, Error> {
    schemas::check_rules(kind, catalog, session)?;
    session.check_dialect(kind)?;
    session.check_idle_setting(kind, context);
    super::connector::check_query(kind, catalog, session, context)?;
    let mut notices = Vec::new();
    let action = match kind {
        StatementKind::Define(statement) => {
            let (already_exists, replaces) =
                existing(&statement.name, statement.if_not_exists, statement.or_replace, catalog)?;
            let (mut definition, define_notices) = match &statement.input {
                Some(input) => (super::sink_input::define(statement, input, catalog, session)?, Vec::new()),
                None => define(statement, session, context)?,
            };
            if let Some((alias, user)) = catalog.aliases.find(&statement.name) {
                definition.name.clone_from(alias);
                definition.qualify(user);
            }
            notices = define_notices;
            Action::Define { definition, already_exists, replaces }
        }
        StatementKind::CreateAs(create) if create.sink_settings.is_some() => {
            return bind::sink_of_query(create, catalog, session, context);
        }
        StatementKind::CreateAs(create) if session.corrections().uses_binder => {
            return bind::create(create, catalog, session, context);
        }
        StatementKind::CreateAs(create) => return legacy::create(create, catalog, session, context),
        StatementKind::InsertSelect { into, columns, query } => {
            let insert = if session.corrections().uses_binder { bind::insert } else { legacy::insert };
            return insert(
                into,
                &target_columns(into, columns, catalog, session, context),
                query,
                catalog,
                session,
                context,
            );
        }
        StatementKind::InsertValues { into, columns, rows } => super::insert::values(
            into,
            &target_columns(into, columns, catalog, session, context),
            rows,
            catalog,
            session,
            context,
        )?,
        StatementKind::Select(query) => return select(query, catalog, session, false, context),
        StatementKind::Set { name, value } => {
            let (name, value) = session::check(&name.text, Some(value), name.at, context)?;
            Action::Set { name, value }
        }
        StatementKind::Unset(name) => {
            let (name, value) = session::check(&name.text, None, name.at, context)?;
            Action::Set { name, value }
        }
        StatementKind::Variable { name, value } => Action::Set { name: format!("${{{name}}}"), value: value.clone() },
        StatementKind::CreateType { name, data_type, if_not_exists } => {
            let already_exists = catalog.types().contains_key(&name.text.to_uppercase());
            if already_exists && !if_not_exists {
                let error =
                    Error::of(SqlState::DUPLICATE_OBJECT, name.at, format!("type '{}' already exists", name.text));
                return Err(error.expected("another name, or IF NOT EXISTS"));
            }
            Action::DefineType {
                name: name.text.to_uppercase(),
                data_type: data_type.logical_type.clone(),
                already_exists,
            }
        }
        StatementKind::Function(statement) => {
            Action::Function(super::user_function::compile(statement, catalog, session, context)?)
        }
        StatementKind::CreateIndex { table, columns } => {
            let scope = super::scope::Scope::new(resolve_source(table, catalog)?, None, session, context);
            for column in columns {
                scope.column(column)?;
            }
            notices.push(Notice::new(Code::NoEffect, "CREATE INDEX has no effect: only primary keys are indexed."));
            Action::IgnoreIndex
        }
        StatementKind::DropType { name, if_exists } => {
            let is_missing = !catalog.types().contains_key(&name.text.to_uppercase());
            if is_missing && !if_exists {
                let error = Error::of(SqlState::UNDEFINED_OBJECT, name.at, format!("there is no type '{}'", name.text));
                return Err(error.suggest(&name.text, catalog.types().keys().map(String::as_str)));
            }
            Action::DropType { name: name.text.to_uppercase(), is_missing }
        }
        StatementKind::Assert(assert) => Action::Assert(Box::new(assert.clone())),
        StatementKind::AssertRow(assert) => super::assert::row(assert, catalog, session, context)?,
        StatementKind::Print(print) => Action::Print(print.clone()),
        StatementKind::Show(kind) => Action::Show(*kind),
        StatementKind::ShowCreate { name, .. } => Action::ShowCreate(catalog_name(name, catalog)),
        StatementKind::DescribeAll(kind) => Action::DescribeAll(*kind),
        StatementKind::DescribeFunction(name) => Action::DescribeFunction(name.text.to_uppercase()),
        StatementKind::Describe { name, extended } => {
            Action::Describe { name: catalog_name(name, catalog), extended: *extended }
        }
        StatementKind::Explain(statement) => {
            if matches!(&statement.kind, StatementKind::CreateAs(create) if create.sink_settings.is_some()) {
                let error = Error::unsupported(statement.at, "a sink's pipeline has no plan before the sink exists");
                return Err(error.expected("EXPLAIN of the query with EMIT CHANGES, or of the running pipeline"));
            }
            Action::Explain(Box::new(compile_explained(statement, catalog, session, context)?))
        }
        StatementKind::ExplainName(name) => Action::ExplainName(catalog_name(name, catalog)),
        StatementKind::Pause(name) => Action::Pause(name.as_ref().map(|name| catalog_name(name, catalog))),
        StatementKind::Resume(name) => Action::Resume(name.as_ref().map(|name| catalog_name(name, catalog))),
        StatementKind::AcceptLoss(name) => Action::AcceptLoss(catalog_name(name, catalog)),
        // A broker compiles the result of `sql::add_columns` instead.
        StatementKind::AddColumns { name, .. } | StatementKind::Rename { name, .. } => {
            return Err(Error::at(name.at, "ALTER needs a stored statement"));
        }
        StatementKind::Connector(statement) => super::connector::compile(statement, catalog)?,
        StatementKind::Refresh(name) => {
            check_is_materialized(name, catalog)?;
            Action::Refresh(resolve_source(name, catalog)?.name.clone())
        }
        StatementKind::Upgrade(name) => Action::Upgrade(catalog_name(name, catalog)),
        StatementKind::Terminate(name) => Action::Terminate(name.as_ref().map(|name| catalog_name(name, catalog))),
        StatementKind::Drop { kind, name, if_exists, delete_topic, .. } => {
            let is_missing = !catalog.has_statement(name) && *kind != ObjectKind::Pipeline;
            if is_missing && !if_exists {
                resolve_source(name, catalog)?;
            }
            if *kind == ObjectKind::MaterializedView {
                check_is_materialized(name, catalog).map_err(|error| error.expected("DROP TABLE, STREAM or VIEW"))?;
            }
            check_dropped_name(name, catalog)?;
            let delete_topic = *delete_topic
                || (matches!(kind, ObjectKind::Table | ObjectKind::Stream)
                    && catalog.find(name).is_some_and(|it| it.owns_topic))
                || (matches!(kind, ObjectKind::View | ObjectKind::MaterializedView)
                    && catalog.find(name).is_some_and(|it| it.is_materialized_view));
            Action::Drop { kind: *kind, name: catalog_name(name, catalog), is_missing, delete_topic }
        }
        StatementKind::Advance { stream, to_ms } => {
            let definition = resolve_source(stream, catalog)?;
            Action::Advance { stream: definition.name.clone(), topic: definition.topic.clone(), to_ms: *to_ms }
        }
        StatementKind::Savepoint { pipeline, name } => {
            Action::Savepoint { pipeline: catalog_name(pipeline, catalog), name: name.clone() }
        }
        StatementKind::DropSavepoint { name, if_exists } => {
            Action::DropSavepoint { name: name.clone(), if_exists: *if_exists }
        }
    };
    Ok(Compiled { action, notices })
}

fn check_is_materialized(name: &Identifier, catalog: &Catalog) -> Result<(), Error> {
    if catalog.find(name).is_some_and(|it| !it.is_materialized_view) {
        return Err(Error::of(
            SqlState::WRONG_OBJECT_TYPE,
            name.at,
            format!("'{}' is not a materialized view", name.text),
        ));
    }
    Ok(())
}

/// In the postgresql dialect, fails if an unquoted name would prefer a table to the one in lower case.
fn check_table_case(kind: &StatementKind, catalog: &Catalog, session: &Session) -> Result<(), Error> {
    if session.dialect() != Some(Dialect::Postgres) {
        return Ok(());
    }
    let mut names = kind.source_names();
    match kind {
        StatementKind::Drop { name, .. } => names.push(name),
        StatementKind::CreateAs(create) => names.push(&create.name),
        _ => {}
    }
    for name in names.into_iter().filter(|name| !name.quoted) {
        let folded = name.text.to_ascii_lowercase();
        if catalog.get(&folded).is_some()
            && catalog.find(name).is_some_and(|found| found.alias.is_none() && found.name != folded)
        {
            return Err(super::postgresql::ambiguous_case(name));
        }
    }
    Ok(())
}

/// The column list of an `INSERT`. The postgresql dialect prefers the columns in lower case.
fn target_columns(
    into: &Identifier,
    columns: &[Identifier],
    catalog: &Catalog,
    session: &Session,
    context: &CompileContext,
) -> Vec<Identifier> {
    let Some(target) = catalog.find(into) else { return columns.to_vec() };
    let scope = super::scope::Scope::new(target, None, session, context);
    columns.iter().map(|name| scope.folded_name(name).unwrap_or_else(|| name.clone())).collect()
}

/// Dropping a table without options deletes its rows, so the name must mean it in PostgreSQL too.
fn check_dropped_name(name: &Identifier, catalog: &Catalog) -> Result<(), Error> {
    let folded = name.text.to_ascii_lowercase();
    match catalog.find(name) {
        Some(table) if table.owns_topic && table.connector.is_none() && !name.quoted && table.name != folded => {
            let message = format!("without quotes, the name means \"{folded}\" and not table \"{}\"", table.name);
            Err(Error::of(SqlState::UNDEFINED_TABLE, name.at, message).expected("the name in quotes"))
        }
        _ => Ok(()),
    }
}

/// `EXPLAIN ANALYZE`. A pull query runs as a graph too, since it has no operators otherwise.
fn analyze(query: &Query, catalog: &Catalog, session: &Session, context: &CompileContext) -> Result<Compiled, Error> {
    if !session.corrections().uses_binder {
        return Err(needs_newer_rules(query.at, "EXPLAIN ANALYZE"));
    }
    if let Some((_, at)) = query.emit {
        let error = Error::at(at, "EXPLAIN ANALYZE runs a batch query, and a query with EMIT does not end");
        return Err(error.expected("the query without EMIT"));
    }
    bind::client_query(query, catalog, &session.for_analysis(), true, context)
}

fn compile_explained(
    statement: &Statement,
    catalog: &Catalog,
    session: &Session,
    context: &CompileContext,
) -> Result<Compiled, Error> {
    action(&statement.kind, catalog, session, context)
}

/// The name as spelled in the catalog.
fn catalog_name(name: &Identifier, catalog: &Catalog) -> String {
    catalog.find(name).map_or_else(|| name.text.clone(), |definition| definition.name.clone())
}

/// Checks a name to be created. Returns whether an existing object is left unchanged, and whether
/// one is replaced. A definition left behind by a terminated pipeline is always replaced.
pub(super) fn existing(
    name: &Identifier,
    if_not_exists: bool,
    or_replace: bool,
    catalog: &Catalog,
) -> Result<(bool, bool), Error> {
    let existing = catalog.find(name);
    if existing.is_some_and(|existing| catalog.is_orphaned(&existing.name)) {
        return Ok((false, true));
    }
    let existing = existing.is_some();
    if existing && !if_not_exists && !or_replace {
        let error = Error::of(SqlState::DUPLICATE_TABLE, name.at, format!("'{}' already exists", name.text));
        return Err(error.expected("another name, OR REPLACE or IF NOT EXISTS"));
    }
    Ok((existing && if_not_exists, existing && or_replace))
}

/// A pipeline does not end after some rows.
pub(super) fn check_no_limit(query: &Query) -> Result<(), Error> {
    let Some(limit) = query.limit else { return Ok(()) };
    Err(Error::at(query.at, format!("LIMIT {limit} is only allowed in a standalone SELECT, or after ORDER BY")))
}

/// The window whose bounds are the last two fields of a result's key.
#[derive(Debug, Clone, Copy)]
pub(super) struct ResultWindow {
    /// Its binary form, if the statement computes it and it has one.
    pub(super) kind: Option<KeyWindowKind>,
}

/// Applies the statement's name and options to an output, and returns the topic's replication
/// factor, if specified.
pub(super) fn configure_output(
    create: &CreateAs,
    source: &Definition,
    output: &mut Output,
    (key, value): (&[Field], &[Field]),
    window: Option<ResultWindow>,
    session: &Session,
    context: &CompileContext,
) -> Result<Option<i16>, Error> {
    let options = Options(&create.settings);
    let dialect = if options.find("connector").is_some() { Dialect::Flink } else { Dialect::Ksql };
    if (source.dialect == Dialect::Flink || session.dialect().is_some()) && options.find("topic").is_some() {
        options.check(Dialect::Flink)?;
    } else {
        options.check(dialect)?;
    }
    let rules = session.declared_rules(source.dialect);
    output.name = session.name(&create.name);
    let topic = options.get("kafka_topic").or_else(|| options.get("topic"));
    let prefix = session.ksql_default(super::ksql_defaults::TOPIC_PREFIX_SETTING, create.name.at)?.unwrap_or_default();
    output.topic = topic.map_or_else(|| format!("{prefix}{}", output.name), str::to_owned);
    output.partitions = options.number("partitions")?;
    let is_flink = dialect == Dialect::Flink || source.dialect == Dialect::Flink;
    let binary_window = window.and_then(|window| window.kind).filter(|_| rules.has_ksql_records && key.len() > 2);
    if let Some(notice) = set_formats(&options, source, output, binary_window.is_some(), is_flink, session)? {
        context.note(notice);
    }
    if let Some(kind) = binary_window.filter(|_| output.key_format.schema_format().is_some()) {
        output.key_window.get_or_insert(KeyWindow { kind, key_columns: key.len() - 2, has_final_results: true });
    }
    if rules.corrections.has_output_options {
        output.key_format = options.with_delimiter("key_delimiter", output.key_format)?;
        output.value_format = options.with_delimiter("value_delimiter", output.value_format)?;
        output.time = super::source::result_timestamp(&options, key, value, context)?;
    }
    (output.key_format, output.value_format) = (
        output.key_format.with_quoting(rules.has_ksql_records),
        output.value_format.with_quoting(rules.has_ksql_records),
    );
    if let Some(setting) = options.find("window_type").or_else(|| options.find("window_size")) {
        let error = Error::at(setting.at, format!("{} applies only to a source", setting.name));
        return Err(error.expected("WINDOW in the SELECT; a result keeps the window of its input"));
    }
    let key_column_count = key.len() - if window.is_some() { 2 } else { 0 };
    let formatted_key = &key[..output.key_window.map_or(key.len(), |window| window.key_columns)];
    let has_ksql_schema =
        |format: Format| format.schema_format().is_some_and(|it| it.conventions != Conventions::Flink);
    let has_ksql_schemas = [output.key_format, output.value_format].map(has_ksql_schema);
    if rules.has_ksql_records || has_ksql_schemas.contains(&true) {
        let (key, value) = ((output.key_format, formatted_key.len()), (output.value_format, value.len()));
        let settings = session.with_ksql_defaults(&create.settings, false, create.name.at)?;
        output.unwrapped = super::source::unwrapped_columns(&Options(&settings), key, value)?;
        output.unwrapped.key &= rules.has_ksql_records || has_ksql_schemas[0];
        output.unwrapped.value &= rules.has_ksql_records || has_ksql_schemas[1];
    }
    schemas::derive_for_output(output, (formatted_key, value), create.name.at)?;
    if output.key_format == Format::Kafka && key_column_count > 1 {
        let at = options.find("key_format").map_or(create.name.at, |setting| setting.value_location);
        return Err(Error::at(at, format!("the format KAFKA can't hold the {key_column_count} columns of the key"))
            .expected("JSON"));
    }
    options.number("replicas")
}

/// Applies the options that choose an output's formats and schemas. Returns a notice about those
/// without effect.
fn set_formats(
    options: &Options<'_>,
    source: &Definition,
    output: &mut Output,
    has_binary_window: bool,
    is_flink: bool,
    session: &Session,
) -> Result<Option<Notice>, Error> {
    let has_schema = |format: &Format| format.schema_format().is_some();
    let mut key = Some(source.key_format).filter(|it| has_binary_window && has_schema(it)).unwrap_or(output.key_format);
    if !is_flink && session.corrections().has_schema_formats {
        // For the other formats, earlier releases have applied `format` to the value alone.
        let both = options.format(&["format"], key, false)?;
        key = if has_schema(&both) || has_schema(&key) || source.has_schemas() { both } else { key };
    }
    let mut formats = [
        options.format(&["key_format", "key.format"], key, is_flink)?,
        options.format(&["value_format", "value.format", "format"], output.value_format, is_flink)?,
    ];
    let mut applied = FormatOptions::default();
    let format_name = |format: Format| format.schema_format().map(|it| (schemas::format_name(it), it.protobuf_nulls));
    // As in ksqlDB, the name of a Protobuf message is inherited.
    let inherited_name = |format: Format, source_format: Format, name: &Option<String>| {
        let is_protobuf = format.schema_format().is_some_and(|it| it.encoding == Encoding::Protobuf && it.is_framed);
        name.clone().filter(|_| is_protobuf && format_name(format) == format_name(source_format))
    };
    let has_id = |name| options.find(name).is_some();
    applied.schemas.key.full_name = inherited_name(formats[0], source.key_format, &source.schemas.key.full_name)
        .filter(|_| !has_id("key_schema_id"));
    applied.schemas.value.full_name = inherited_name(formats[1], source.value_format, &source.schemas.value.full_name)
        .filter(|_| !has_id("value_schema_id"));
    applied.apply(options, &mut formats, session)?;
    session.apply_conventions(&mut formats, source.dialect);
    // Unlike a declaration of PROTOBUF_NOSR, an output has no other producers whose zeros would become null.
    if let Format::Schema(it) = &mut formats[1]
        && (it.conventions, it.encoding, it.protobuf_nulls)
            == (Conventions::Standard, Encoding::Protobuf, ProtobufNulls::Default)
    {
        it.protobuf_nulls = ProtobufNulls::Optional;
    }
    let value_format = ["value.format", "format"].into_iter().find_map(|name| options.find(name));
    if let Some(setting) = value_format.filter(|_| applied.schemas.envelope.is_some()) {
        let error = Error::at(setting.value_location, format!("CREATE ... AS cannot write '{}'", setting.value));
        return Err(error.expected("CREATE TABLE with its columns, and INSERT INTO it"));
    }
    ([output.key_format, output.value_format], output.schemas) = (formats, applied.schemas);
    session.apply_schema_ids(&mut output.schemas);
    Ok(schemas::unused_notice(&applied.unused))
}

/// Compiles a query for the client. With `reads_existing_rows`, a graph query is bounded.
pub(super) fn select(
    query: &Query,
    catalog: &Catalog,
    session: &Session,
    reads_existing_rows: bool,
    context: &CompileContext,
) -> Result<Compiled, Error> {
    if !session.corrections().uses_binder {
        return legacy::select(query, catalog, session, reads_existing_rows, context);
    }
    if bind::is_pull_query(query, catalog, session, context) {
        return match super::pull::pull(&query.with_window_clause(), catalog, session, context) {
            Ok(action) => Ok(Compiled { action, notices: Vec::new() }),
            Err(error) => bind::client_query(query, catalog, session, true, context).map_err(|_| error),
        };
    }
    if let Some(window) = bind::PlainWindow::bind_continuous(query, catalog, session, reads_existing_rows, context) {
        return window.select();
    }
    let mut compiled = bind::client_query(query, catalog, session, reads_existing_rows, context)?;
    if let Action::Query(graph) = &compiled.action
        && let Some(lookup) = super::pull::without_order(query, catalog, session, context)
        && lookup.encoder().columns == graph.encoder().columns
    {
        compiled.action = Action::Pull(lookup);
    }
    Ok(compiled)
}

pub(super) fn savepoint_error(query: &Query) -> Error {
    Error::at(query.at, "a query cannot start from a savepoint")
        .expected("CREATE ... AS SELECT ... START FROM SAVEPOINT")
}
