//! The checks of `CREATE TABLE`. They change nothing in PostgreSQL.

use leat_connector_api::{Context, Error, Result, Table};
use leat_values::logical::LogicalType;
use leat_values::postgres::PgType;

use super::capture::{self, Capture};
use super::evolution::Behavior;
use super::publication::Publication;
use super::slot::Server;
use super::{connect, object_name};
use crate::postgres::client::{Client, Config, Mode, quote_identifier};
use crate::postgres::types::{Relation, TableName, check_name};

const SETTINGS: &str = "
    SELECT current_setting('server_version_num')::int / 10000, current_setting('wal_level'),
        (SELECT count(*) < current_setting('max_replication_slots')::int OR bool_or(slot_name = $1)
            FROM pg_replication_slots WHERE NOT temporary),
        (SELECT rolreplication OR rolsuper FROM pg_roles WHERE rolname = current_user)";

const PRIVILEGES: &str = "
    SELECT (SELECT bool_and(has_column_privilege(c.oid, number, 'SELECT')) FROM unnest($2::int2[]) number),
        row_security_active(c.oid), pg_has_role(relowner, 'USAGE'), has_database_privilege(current_database(), 'CREATE'),
        relkind = 'r' AND EXISTS (SELECT FROM pg_inherits WHERE inhparent = c.oid)
    FROM pg_class c WHERE c.oid = $1";

pub(super) async fn prepare(cx: Context<'_>, table: &mut Table) -> Result<()> {
    let (config, publication) = (Config::parse(&table.options)?, Publication::of(cx, table));
    TableName::of(table, &config)?;
    check_name(&publication.name)?;
    check_flink_options(cx, table)?;
    Behavior::of(table)?;
    let mut sql = connect(cx, &config).await?;
    let server = check_server(cx, &mut sql, &config).await?;
    let relation = capture::describe(&mut sql, table).await?.map_err(Error::Fatal)?;
    if !publication.is_own && publication.oid(&mut sql).await?.is_none() {
        // Without the table, which is safe to publish only after the checks below.
        let name = publication.sql_name();
        return Err(Error::Fatal(format!(
            "the publication {name} does not exist; in PostgreSQL, run CREATE PUBLICATION {name} {}",
            Publication::parameters(server)
        )));
    }
    infer_schema(cx, table, &relation, server)?;
    let capture = Capture::inspect(&mut sql, table, &publication).await?.map_err(Error::Fatal)?;
    // The running source decides about a column that was dropped or renamed since.
    let may_be_missing = |&index: &usize| {
        let column = &table.columns[index];
        table.keeps_columns && !table.primary_key.contains(&index) && capture::source_name(table, column) == column.name
    };
    if let Some(missing) = capture.missing_column(table).filter(|_| !capture.missing.iter().all(may_be_missing)) {
        return Err(Error::Fatal(missing));
    }
    if capture.partitions.iter().any(|it| !it.has_full_identity) {
        return Err(Error::Fatal(capture.identity_remedy(false)));
    }
    check_privileges(cx, &mut sql, &config, server, table, &capture).await?;
    warn_of_narrow_types(cx, table, &capture);
    warn_of_text_order(cx, table, &capture);
    if sql.simple_query("SHOW synchronous_standby_names").await?.iter().any(|row| row.text(0).contains('*')) {
        let message = "the * in synchronous_standby_names also matches the connector, so commits in PostgreSQL can \
            wait for Leat instead of a standby; list the standbys by name";
        cx.reporter.warn(table.id, message);
    }
    Ok(())
}

fn check_flink_options(cx: Context<'_>, table: &Table) -> Result<()> {
    for key in ["scan.startup.mode", "debezium.snapshot.mode"] {
        if table.options.get(key).is_some_and(|mode| !mode.eq_ignore_ascii_case("initial")) {
            return Err(Error::Fatal(format!("'{key}' must be initial, since the table starts with a snapshot")));
        }
    }
    for key in ["slot.name", "debezium.slot.name"].into_iter().filter(|key| table.options.get(key).is_some()) {
        let message = format!("'{key}' is ignored: the connector creates and drops the slot {}", object_name(cx));
        cx.reporter.warn(table.id, &message);
    }
    Ok(())
}

async fn check_server(cx: Context<'_>, sql: &mut Client, config: &Config) -> Result<Server> {
    let settings = sql.query(SETTINGS, &[&object_name(cx)]).await?.pop().unwrap_or_default();
    let (version, wal_level) = (settings.parse::<u32>(0)?, settings.text(1));
    let (has_slot, can_replicate) = (settings.is_true(2), settings.is_true(3));
    Err(Error::Fatal(if version < 14 {
        format!("the server is PostgreSQL {version}, but postgres-cdc needs 14 or later")
    } else if wal_level != "logical" {
        format!("PostgreSQL has wal_level = {wal_level}; run ALTER SYSTEM SET wal_level = logical, and restart it")
    } else if !has_slot {
        "PostgreSQL has no free replication slot; drop an unused one, or raise max_replication_slots".to_owned()
    } else {
        // Managed services grant replication through roles of their own, so only an attempt is reliable.
        match Client::connect(cx, config, Mode::Replication).await.map_err(Error::from) {
            Err(Error::Fatal(error)) if !can_replicate => {
                format!("{error}; in PostgreSQL, run ALTER ROLE {} REPLICATION", quote_identifier(&config.user))
            }
            replication => return Ok(Server::identify(&mut replication?).await?),
        }
    }))
}

/// Takes the columns and the key from the catalog, unless they are declared.
fn infer_schema(cx: Context<'_>, table: &mut Table, relation: &Relation, server: Server) -> Result<()> {
    if table.columns.is_empty() {
        for attribute in &relation.attributes {
            if attribute.is_generated && server.major_version < 18 {
                let message = format!("the generated column {} is omitted, as it needs PostgreSQL 18", attribute.name);
                cx.reporter.warn(table.id, &message);
            } else {
                table.columns.push(attribute.column());
            }
        }
    }
    if table.columns.is_empty() {
        return Err(Error::Fatal(format!("{} has no columns", relation.sql_name())));
    }
    // Within a transaction, two rows can share a deferrable key.
    if table.primary_key.is_empty() && !relation.is_key_deferrable {
        let position = |column| relation.position(capture::source_name(table, column));
        let column = |part: &usize| table.columns.iter().position(|it| position(it) == Some(*part));
        table.primary_key = relation.primary_key.iter().map(column).collect::<Option<_>>().unwrap_or_default();
    }
    if table.primary_key.is_empty() {
        cx.reporter
            .warn(table.id, "the table has no primary key, or a deferrable one, so its topic keeps every change");
    }
    Ok(())
}

async fn check_privileges(
    cx: Context<'_>,
    sql: &mut Client,
    config: &Config,
    server: Server,
    table: &Table,
    capture: &Capture,
) -> Result<()> {
    let (oid, numbers) = (capture.relation.oid.to_string(), capture::attribute_numbers(capture.present()));
    let row = sql.query(PRIVILEGES, &[&oid, &numbers]).await?.pop().unwrap_or_default();
    let [can_select, has_policies, is_owner, can_create, has_children] =
        std::array::from_fn(|index| row.is_true(index));
    let (name, user) = (capture.relation.sql_name(), quote_identifier(&config.user));
    if has_children {
        cx.reporter.warn(table.id, &format!("the rows of tables that inherit from {name} are not read"));
    }
    Err(Error::Fatal(if !can_select {
        format!("the role {user} has no permission to read {name}; in PostgreSQL, run GRANT SELECT ON {name} TO {user}")
    } else if has_policies {
        format!("row-level security hides rows of {name}; in PostgreSQL, run ALTER ROLE {user} BYPASSRLS")
    } else if Publication::of(cx, table).is_own && !(is_owner && can_create) {
        format!(
            "to publish {name}, the role {user} must be its owner, and needs GRANT CREATE ON DATABASE {} TO {user}; \
             or run CREATE PUBLICATION leat FOR TABLE {name} {} as the owner, and set 'publication.name'='leat'",
            quote_identifier(&config.database),
            Publication::parameters(server)
        )
    } else {
        return Ok(());
    }))
}

fn warn_of_text_order(cx: Context<'_>, table: &Table, capture: &Capture) {
    let columns = capture.columns(table).filter(|(column, attribute)| {
        let is_text = matches!(attribute.base_type, Some(PgType::TEXT | PgType::VARCHAR | PgType::BPCHAR));
        !is_text && column.data_type == LogicalType::String && attribute.logical_type() == LogicalType::String
    });
    let names = Vec::from_iter(columns.map(|(column, attribute)| format!("{} ({})", column.name, attribute.type_name)));
    if !names.is_empty() {
        let message = format!("unlike in PostgreSQL, these columns compare and sort as text: {}", names.join(", "));
        cx.reporter.warn(table.id, &message);
    }
}

fn warn_of_narrow_types(cx: Context<'_>, table: &Table, capture: &Capture) {
    for (column, attribute) in capture.columns(table) {
        let is_unbounded = attribute.base_type == Some(PgType::NUMERIC) && attribute.numeric_digits().is_none();
        if capture::converter(column, attribute).is_ok_and(|(_, rounds)| rounds) {
            cx.reporter.warn(table.id, &capture::precision_loss(column, attribute));
        } else if is_unbounded && matches!(column.data_type, LogicalType::Decimal(..)) {
            let message = format!(
                "the column {} has no precision in PostgreSQL; its values are rounded to {}, and a row with a larger \
                 one is rejected",
                column.name, column.data_type
            );
            cx.reporter.warn(table.id, &message);
        }
    }
}
