//! The rows of `pg_catalog`. The relations for what Leat lacks, such as triggers, have none.

use super::relation::Kind;
use super::snapshot::{DATABASE_OID, OWNER, OWNER_OID, SystemCatalog, schema_oid};
use super::table::{Table, row};
use super::{routine, types};
use crate::sql::Schema;
use leat_values::expr::function::postgresql::quote_ident;
use leat_values::postgres::PgType;

const HEAP: u32 = 2;
const BTREE: u32 = 403;
const TABLESPACE: u32 = 1663;
const PG_CLASS: u32 = 1259;
const PG_REWRITE: u32 = 2618;
pub(super) const UTF8: u32 = 6;

pub(super) fn add_rows(name: &str, catalog: &SystemCatalog, table: &mut Table) {
    let own_schema = schema_oid(Schema::Catalog);
    match name {
        "pg_class" => add_classes(catalog, table),
        "pg_attribute" => add_attributes(catalog, table),
        "pg_index" => add_indexes(catalog, table),
        "pg_constraint" => add_constraints(catalog, table),
        "pg_rewrite" | "pg_depend" => add_rules(name, catalog, table),
        "pg_roles" | "pg_authid" | "pg_user" => add_roles(name, catalog, table),
        "pg_settings" => add_settings(catalog, table),
        "pg_cursors" => {
            for it in &catalog.client.cursors {
                row!(table, name = &it.name, statement = &it.text, is_holdable = it.is_held, is_binary = it.is_binary);
            }
        }
        "pg_prepared_statements" => {
            for it in &catalog.client.statements {
                let types = Vec::from_iter(it.parameters.iter().map(|pg_type| pg_type.sql_name()));
                row!(table, name = &it.name, statement = &it.text, parameter_types = types, from_sql = it.is_from_sql);
            }
        }
        "pg_type" => types::add_types(table),
        "pg_proc" => routine::add_functions(catalog, table),
        "pg_namespace" => {
            for it in Schema::ALL {
                row!(table, oid = schema_oid(it), nspname = it.name(), nspowner = OWNER_OID);
            }
        }
        "pg_database" => row!(
            table,
            oid = DATABASE_OID,
            datname = &catalog.client.database,
            datdba = OWNER_OID,
            encoding = UTF8,
            datlocprovider = 'c',
            datallowconn = true,
            datconnlimit = -1,
            dattablespace = TABLESPACE,
            datcollate = "C",
            datctype = "C.UTF-8",
        ),
        "pg_tablespace" => row!(table, oid = TABLESPACE, spcname = "pg_default", spcowner = OWNER_OID),
        "pg_language" => routine::add_languages(table),
        "pg_am" => {
            row!(table, oid = HEAP, amname = "heap", amtype = 't');
            row!(table, oid = BTREE, amname = "btree", amtype = 'i');
        }
        "pg_collation" => {
            for (oid, name) in types::COLLATIONS {
                row!(
                    table,
                    oid = oid,
                    collname = name,
                    collnamespace = own_schema,
                    collowner = OWNER_OID,
                    collprovider = if oid == types::DEFAULT_COLLATION { 'd' } else { 'c' },
                    collisdeterministic = true,
                    collencoding = -1,
                );
            }
        }
        // The operator class of a type has the OID of the type.
        "pg_opclass" => {
            for it in PgType::ALL {
                row!(
                    table,
                    oid = it.oid(),
                    opcmethod = BTREE,
                    opcname = format!("{}_ops", it.name()),
                    opcnamespace = own_schema,
                    opcowner = OWNER_OID,
                    opcintype = it.oid(),
                    opcdefault = true,
                );
            }
        }
        "pg_get_keywords" => {
            let words = sqlparser::keywords::ALL_KEYWORDS.iter().map(|word| word.to_lowercase());
            for word in words.filter(|word| !word.contains('-') && quote_ident(word) != *word) {
                row!(table, word = word, catcode = 'R', catdesc = "reserved");
            }
        }
        _ => add_summaries(name, catalog, table),
    }
}

fn add_classes(catalog: &SystemCatalog, table: &mut Table) {
    for it in catalog.relations() {
        let (kind, access_method) = match it.kind {
            Kind::Table => ('r', HEAP),
            Kind::View => ('v', 0),
            Kind::MaterializedView => ('m', HEAP),
            Kind::Index => ('i', BTREE),
        };
        row!(
            table,
            oid = it.oid,
            relname = &it.name,
            relnamespace = schema_oid(it.schema),
            relowner = OWNER_OID,
            relam = access_method,
            // As for a table that was never analyzed.
            reltuples = -1.0,
            relhasindex = it.has_key(),
            relpersistence = 'p',
            relkind = kind,
            relnatts = (!it.columns.is_empty()).then_some(it.columns.len()),
            relispopulated = true,
            relreplident = if access_method == HEAP { 'd' } else { 'n' },
        );
    }
}

fn add_attributes(catalog: &SystemCatalog, table: &mut Table) {
    for relation in catalog.relations() {
        for (index, column) in relation.columns.iter().enumerate() {
            row!(
                table,
                attrelid = relation.oid,
                attname = &column.name,
                atttypid = column.pg_type.oid(),
                attstattarget = -1,
                attlen = i32::from(column.pg_type.length()),
                attnum = index + 1,
                attndims = i32::from(column.pg_type.element().is_some()),
                attcacheoff = -1,
                atttypmod = column.modifier,
                attbyval = types::is_by_value(column.pg_type),
                attalign = types::alignment(column.pg_type),
                attstorage = types::storage(column.pg_type),
                attnotnull = column.is_not_null,
                attislocal = true,
                attcollation = types::collation(column.pg_type),
            );
        }
    }
}

fn column_numbers(indexes: &[usize]) -> Vec<usize> {
    indexes.iter().map(|index| index + 1).collect()
}

fn add_indexes(catalog: &SystemCatalog, table: &mut Table) {
    for it in catalog.keyed_tables() {
        let by_type = |of: fn(PgType) -> u32| it.key_columns().map(|column| of(column.pg_type)).collect::<Vec<_>>();
        row!(
            table,
            indexrelid = it.index_oid(),
            indrelid = it.oid,
            indnatts = it.key.len(),
            indnkeyatts = it.key.len(),
            indisunique = true,
            indisprimary = true,
            indimmediate = true,
            indisvalid = true,
            indisready = true,
            indislive = true,
            indkey = column_numbers(&it.key),
            indcollation = by_type(types::collation),
            indclass = by_type(PgType::oid),
            indoption = by_type(|_| 0),
        );
    }
}

fn add_constraints(catalog: &SystemCatalog, table: &mut Table) {
    for it in catalog.keyed_tables() {
        row!(
            table,
            oid = it.constraint_oid(),
            conname = it.key_name(),
            connamespace = schema_oid(it.schema),
            contype = 'p',
            convalidated = true,
            conrelid = it.oid,
            conindid = it.index_oid(),
            confupdtype = ' ',
            confdeltype = ' ',
            confmatchtype = ' ',
            conislocal = true,
            connoinherit = true,
            conkey = column_numbers(&it.key),
        );
    }
}

/// A view has a rule, which is a part of it and depends on what it reads.
fn add_rules(relation: &str, catalog: &SystemCatalog, table: &mut Table) {
    let views = catalog.relations().filter(|it| matches!(it.kind, Kind::View | Kind::MaterializedView));
    for view in views.filter(|it| it.schema == Schema::Public) {
        let rule = view.rule_oid();
        if relation == "pg_rewrite" {
            row!(
                table,
                oid = rule,
                rulename = "_RETURN",
                ev_class = view.oid,
                ev_type = '1',
                ev_enabled = 'O',
                is_instead = true
            );
            continue;
        }
        let inputs = view.inputs.iter().filter_map(|name| Some((catalog.get(name)?.oid, 'n')));
        for (oid, kind) in std::iter::once((view.oid, 'i')).chain(inputs) {
            row!(table, classid = PG_REWRITE, objid = rule, refclassid = PG_CLASS, refobjid = oid, deptype = kind);
        }
    }
}

fn add_roles(relation: &str, catalog: &SystemCatalog, table: &mut Table) {
    for (oid, name) in catalog.roles() {
        let is_user = name == catalog.client.user;
        let is_superuser = is_user && catalog.is_superuser;
        if relation != "pg_user" {
            row!(
                table,
                oid = oid,
                rolname = name,
                rolsuper = is_superuser,
                rolinherit = true,
                rolcanlogin = is_user,
                rolconnlimit = -1
            );
        } else if is_user {
            row!(table, usename = name, usesysid = oid, usesuper = is_superuser);
        }
    }
}

fn add_settings(catalog: &SystemCatalog, table: &mut Table) {
    for (name, value) in &catalog.client.parameters {
        let spelled = ["DateStyle", "IntervalStyle", "TimeZone"].into_iter().find(|it| it.eq_ignore_ascii_case(name));
        let kind = match value.as_str() {
            "on" | "off" => "bool",
            _ if value.parse::<i64>().is_ok() => "integer",
            _ => "string",
        };
        row!(table, name = spelled.unwrap_or(name.as_str()), setting = value, vartype = kind, context = "user");
    }
}

/// The views with a row for each relation of a kind. Their statistics are null.
fn add_summaries(view: &str, catalog: &SystemCatalog, table: &mut Table) {
    for it in catalog.relations() {
        let (schema, name) = (it.schema.name(), it.name.as_str());
        match (view, it.kind) {
            ("pg_tables", Kind::Table) => {
                row!(table, schemaname = schema, tablename = name, tableowner = OWNER, hasindexes = it.has_key());
            }
            ("pg_views", Kind::View) => {
                row!(table, schemaname = schema, viewname = name, viewowner = OWNER, definition = it.view_definition());
            }
            ("pg_matviews", Kind::MaterializedView) => {
                row!(
                    table,
                    schemaname = schema,
                    matviewname = name,
                    matviewowner = OWNER,
                    ispopulated = true,
                    definition = it.view_definition()
                );
            }
            ("pg_indexes", _) if it.has_key() => {
                row!(
                    table,
                    schemaname = schema,
                    tablename = name,
                    indexname = it.key_name(),
                    indexdef = it.index_definition(true)
                );
            }
            (_, Kind::Table | Kind::MaterializedView)
                if view.ends_with("_all_tables") || (view.ends_with("_user_tables") && it.schema == Schema::Public) =>
            {
                row!(table, relid = it.oid, schemaname = schema, relname = name);
            }
            _ => {}
        }
    }
}
