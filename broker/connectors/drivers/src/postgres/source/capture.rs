//! Matches a table with its counterpart in PostgreSQL, and checks that replication delivers all of
//! its changes and breaks no application. The same checks run at `CREATE TABLE` and ever after.

use std::collections::BTreeSet;

use leat_connector_api::{Column, Reporter, Table};
use leat_values::postgres::PgType;

use super::event::EventWriter;
use super::json::Converter;
use super::publication::Publication;
use crate::postgres::client::{Client, Config, Result, Row, quote_identifier};
use crate::postgres::types::{Attribute, Relation, TableName};

/// The error says why a table cannot be read, and the remedy.
pub(super) type Verdict<T> = std::result::Result<T, String>;

/// Starts the verdict about a table whose changes can no longer be applied by key.
pub(super) const UNENFORCED_KEY: &str = "PostgreSQL does not enforce this primary key";

/// Columns that only some versions have are read through `to_jsonb`.
const PROPERTIES: &str = "
    SELECT c.relpersistence = 'p' AND c.relkind IN ('r', 'p'), c.relreplident = 'f',
        current_setting('server_version_num')::int >= 180000 AND coalesce(to_jsonb(p) ->> 'pubgencols', 's') = 's',
        EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND attgenerated = 'v' AND NOT attisdropped),
        EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indisunique AND indimmediate AND indisvalid
            AND indpred IS NULL AND (indkey::int2[])[0:indnkeyatts - 1] <@ $3::int2[])
        AND NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND attnum = ANY ($3) AND NOT attnotnull),
        CASE WHEN p.puballtables OR r.oid IS NOT NULL THEN true ELSE EXISTS (
            SELECT FROM pg_publication_tables t JOIN pg_namespace n ON n.nspname = t.schemaname
            WHERE t.pubname = $2 AND n.oid = c.relnamespace AND t.tablename = c.relname) END,
        NOT (p.pubinsert AND p.pubupdate AND p.pubdelete AND p.pubtruncate AND (p.pubviaroot OR c.relkind = 'r'))
            OR coalesce(to_jsonb(r) ->> 'prqual', to_jsonb(r) ->> 'prattrs') IS NOT NULL,
        c.relispartition AND p.pubviaroot AND (p.puballtables OR EXISTS (
            SELECT FROM pg_partition_ancestors(c.oid) JOIN pg_publication_rel a ON a.prrelid = relid
            WHERE a.prpubid = p.oid AND relid <> c.oid)),
        (SELECT min(o.pubname::text) FROM pg_publication o
            LEFT JOIN pg_publication_rel m ON m.prpubid = o.oid AND m.prrelid = c.oid
            WHERE (o.pubupdate OR o.pubdelete) AND (o.puballtables OR m.oid IS NOT NULL OR o.oid = p.oid)
                AND (to_jsonb(m) ->> 'prattrs' IS NOT NULL OR to_jsonb(o) ->> 'pubgencols' = 'n' AND EXISTS (
                    SELECT FROM pg_attribute WHERE attrelid = c.oid AND attgenerated = 's' AND NOT attisdropped)))
    FROM pg_class c LEFT JOIN pg_publication p ON p.pubname = $2
        LEFT JOIN pg_publication_rel r ON r.prpubid = p.oid AND r.prrelid = c.oid
    WHERE c.oid = $1";

/// Unlike `pg_partition_tree`, it takes no locks. `ATTACH PARTITION` updates every attribute, so one
/// that is as old as the system attributes shows that the table was created as a partition.
const PARTITIONS: &str = "
    WITH RECURSIVE tree (oid) AS (
        SELECT $1::oid
        UNION ALL SELECT inhrelid FROM pg_inherits JOIN tree ON inhparent = tree.oid WHERE NOT inhdetachpending)
    SELECT c.oid, c.relfilenode, c.oid::regclass, c.relreplident = 'f', c.relkind = 'r' AND c.relpersistence = 'p',
        EXISTS (SELECT FROM pg_partition_ancestors(c.oid) JOIN tree t ON t.oid = relid WHERE relid <> $1 AND NOT EXISTS (
            SELECT FROM pg_attribute a JOIN pg_attribute s USING (attrelid)
            WHERE attrelid = relid AND a.attnum > 0 AND s.attnum = -1 AND a.xmin = s.xmin AND a.cmin = s.cmin))
    FROM tree JOIN pg_class c USING (oid) WHERE c.relkind <> 'p'";

/// A leaf of a partitioned table.
#[derive(Debug)]
pub(super) struct Partition {
    pub(super) oid: u32,
    pub(super) file_node: u32,
    pub(super) sql_name: String,
    pub(super) has_full_identity: bool,
    is_logged: bool,
    /// It can have had rows before it became a partition.
    pub(super) was_attached: bool,
}

impl Partition {
    fn parse(row: &Row) -> Result<Partition> {
        Ok(Partition {
            oid: row.parse(0)?,
            file_node: row.parse(1)?,
            sql_name: row.text(2).to_owned(),
            has_full_identity: row.is_true(3),
            is_logged: row.is_true(4),
            was_attached: row.is_true(5),
        })
    }
}

#[derive(Debug)]
pub(super) struct Capture {
    pub(super) relation: Relation,
    /// One for each of the table's columns; `None` if that is read as null.
    pub(super) attributes: Vec<Option<Attribute>>,
    pub(super) converters: Vec<Converter>,
    /// The columns that PostgreSQL lacks, although no option says so.
    pub(super) missing: Vec<usize>,
    pub(super) partitions: Vec<Partition>,
    database: String,
}

impl Capture {
    /// The caller decides about [missing](Capture::missing) columns.
    pub(super) async fn inspect(
        sql: &mut Client,
        table: &Table,
        publication: &Publication,
    ) -> Result<Verdict<Capture>> {
        let mut capture = match describe(sql, table).await?.and_then(|relation| Capture::new(table, relation)) {
            Ok(capture) => capture,
            Err(reason) => return Ok(Err(reason)),
        };
        let oid = capture.relation.oid.to_string();
        if capture.relation.kind == 'p' {
            capture.partitions =
                sql.query(PARTITIONS, &[&oid]).await?.iter().map(Partition::parse).collect::<Result<_>>()?;
        }
        if capture.lacks_key(table) {
            return Ok(Ok(capture));
        }
        let key = attribute_numbers(capture.key(table));
        let properties = sql.query(PROPERTIES, &[&oid, &publication.name, &key]).await?.pop().unwrap_or_default();
        Ok(capture.check(table, publication, &properties).map(|()| capture))
    }

    fn new(table: &Table, relation: Relation) -> Verdict<Capture> {
        let (mut attributes, mut converters, mut missing) = (Vec::new(), Vec::new(), Vec::new());
        for (index, column) in table.columns.iter().enumerate() {
            let name = source_name(table, column);
            let Some(position) = relation.position(name) else {
                missing.extend((!name.is_empty() || table.primary_key.contains(&index)).then_some(index));
                attributes.push(None);
                converters.push(Converter::String);
                continue;
            };
            let attribute = &relation.attributes[position];
            let (converter, rounds) = converter(column, attribute)?;
            if rounds && table.primary_key.contains(&index) {
                return Err(format!("{}, so different keys could become equal", precision_loss(column, attribute)));
            }
            attributes.push(Some(attribute.clone()));
            converters.push(converter);
        }
        let database = Config::parse(&table.options).map_err(|error| error.to_string())?.database;
        Ok(Capture { relation, attributes, converters, missing, partitions: Vec::new(), database })
    }

    /// The attributes that are read.
    pub(super) fn present(&self) -> impl Iterator<Item = &Attribute> {
        self.attributes.iter().flatten()
    }

    /// Those, each with its column.
    pub(super) fn columns<'t>(&self, table: &'t Table) -> impl Iterator<Item = (&'t Column, &Attribute)> {
        table.columns.iter().zip(&self.attributes).filter_map(|(column, it)| Some((column, it.as_ref()?)))
    }

    fn key(&self, table: &Table) -> impl Iterator<Item = &Attribute> {
        table.primary_key.iter().filter_map(|column| self.attributes[*column].as_ref())
    }

    pub(super) fn lacks_key(&self, table: &Table) -> bool {
        table.primary_key.iter().any(|column| self.missing.contains(column))
    }

    /// Names the first missing column.
    pub(super) fn missing_column(&self, table: &Table) -> Option<String> {
        let column = source_name(table, &table.columns[*self.missing.first()?]);
        let names = Vec::from_iter(self.relation.attributes.iter().map(|it| it.name.as_str())).join(", ");
        Some(format!("{} has no column {column} in PostgreSQL, only {names}", self.relation.sql_name()))
    }

    /// A warning of the columns that can have larger numbers in PostgreSQL.
    pub(super) fn narrow_columns(&self, table: &Table) -> Option<String> {
        let narrow = self.columns(table).filter(|(column, attribute)| {
            let types = Converter::new(&column.data_type).zip(Converter::new(&attribute.logical_type()));
            let is_unbounded = attribute.base_type == Some(PgType::NUMERIC) && attribute.numeric_digits().is_none();
            !is_unbounded && types.is_some_and(|(own, natural)| own.is_narrower(&natural))
        });
        let wider = Vec::from_iter(narrow.map(|(column, it)| format!("{} as {}", column.name, it.logical_type())));
        (!wider.is_empty()).then(|| {
            format!(
                "PostgreSQL has wider types, and rows that do not fit are rejected; declare {} with CREATE OR REPLACE \
                 TABLE {}",
                wider.join(", "),
                table.name
            )
        })
    }

    fn check(&self, table: &Table, publication: &Publication, properties: &Row) -> Verdict<()> {
        let [is_logged, has_full_identity, sends_generated, has_virtual, is_key, is_published, is_filtered, is_in_root] =
            std::array::from_fn(|index| properties.is_true(index));
        let (name, published_as) = (self.relation.sql_name(), publication.sql_name());
        let partial_publication = properties.get(8).filter(|_| !has_full_identity || !is_published);
        // A new partition identifies its old rows only by the primary key.
        let key: BTreeSet<_> = self.key(table).map(|it| it.number).collect();
        let identity: BTreeSet<_> =
            self.relation.primary_key.iter().map(|it| self.relation.attributes[*it].number).collect();
        Err(if !is_logged || self.partitions.iter().any(|it| !it.is_logged) {
            format!("PostgreSQL cannot replicate {name}, as it is a view, or unlogged or foreign; read a logged table")
        } else if self.relation.kind == 'p' && (key.is_empty() || key != identity || self.relation.is_key_deferrable) {
            format!(
                "the partitioned table {name} needs a primary key that is not deferrable, or PostgreSQL would refuse \
                 updates of its future partitions; include its columns, and declare no other key"
            )
        } else if has_virtual {
            format!(
                "{name} has a virtual generated column, so PostgreSQL refuses its updates while it is published; \
                 replace the column by a STORED one"
            )
        } else if let Some(partial) = partial_publication {
            format!(
                "the publication {partial} omits columns of {name}, so PostgreSQL refuses updates once it logs whole \
                 rows; first remove that column list, or set publish_generated_columns = stored"
            )
        } else if !has_full_identity {
            self.identity_remedy(true)
        } else if let Some(column) = self.present().find(|it| it.is_generated && !sends_generated) {
            format!(
                "the generated column {} needs PostgreSQL 18 and publish_generated_columns; omit it, or compute it \
                 with AS",
                column.name
            )
        } else if !table.primary_key.is_empty() && !is_key {
            format!(
                "{UNENFORCED_KEY} on {name}; it needs NOT NULL columns, and a unique \
                 index that is not deferrable"
            )
        } else if !publication.is_own && !is_published {
            format!("{name} is not published; in PostgreSQL, run ALTER PUBLICATION {published_as} ADD TABLE {name}")
        } else if is_filtered {
            format!(
                "the publication omits changes of {name}; remove its row filter and column list, and run ALTER \
                 PUBLICATION {published_as} SET (publish = 'insert, update, delete, truncate', \
                 publish_via_partition_root = true)"
            )
        } else if is_in_root {
            format!("the partition {name} is published as part of its parent; read it through another connection")
        } else {
            return Ok(());
        })
    }

    /// Names the partitions that lack `REPLICA IDENTITY FULL` and, with `includes_root`, the table.
    pub(super) fn identity_remedy(&self, includes_root: bool) -> String {
        const STATEMENTS_MAX: usize = 10;
        let name = self.relation.sql_name();
        let partitions = self.partitions.iter().filter(|it| !it.has_full_identity).map(|it| &it.sql_name);
        let tables = includes_root.then_some(&name).into_iter().chain(partitions).take(STATEMENTS_MAX);
        let statements: Vec<_> = tables.map(|it| format!("ALTER TABLE {it} REPLICA IDENTITY FULL")).collect();
        format!("PostgreSQL does not log whole rows of {name}; there, run {}", statements.join("; "))
    }

    /// Selects the rows whose changes are published.
    pub(super) fn select(&self) -> String {
        let column =
            |it: &Option<Attribute>| it.as_ref().map_or_else(|| "NULL".to_owned(), |it| quote_identifier(&it.name));
        let columns: Vec<_> = self.attributes.iter().map(column).collect();
        let only = if self.relation.kind == 'p' { "" } else { "ONLY " };
        format!("SELECT {} FROM {only}{}", columns.join(", "), self.relation.sql_name())
    }

    /// Writes the rows of [`Capture::select`].
    pub(super) fn writer<'a>(&self, reporter: &'a dyn Reporter, table: (usize, &'a Table)) -> EventWriter<'a> {
        let names = [&*self.database, &*self.relation.schema, &*self.relation.name];
        EventWriter::new(reporter, table, self.converters.iter().cloned().zip((0..).map(Some)), names)
    }
}

/// The prefix of the options that name a column in PostgreSQL.
const COLUMN_OPTION: &str = "column.";

pub(super) fn column_option(column: &Column) -> String {
    format!("{COLUMN_OPTION}{}", column.name.to_lowercase())
}

/// The name of a column in PostgreSQL; empty if it is read as null.
pub(super) fn source_name<'t>(table: &'t Table, column: &'t Column) -> &'t str {
    table.options.get(&column_option(column)).unwrap_or(&column.name)
}

pub(super) async fn describe(sql: &mut Client, table: &Table) -> Result<Verdict<Relation>> {
    let config = Config::parse(&table.options)?;
    let name = TableName::of(table, &config)?;
    let missing = || format!("the table {name} does not exist in the database {}; check 'table-name'", config.database);
    Ok(Relation::describe(sql, &name).await?.ok_or_else(missing))
}

/// As the text of an array.
pub(super) fn attribute_numbers<'a>(attributes: impl Iterator<Item = &'a Attribute>) -> String {
    format!("{{{}}}", attributes.map(|it| it.number.to_string()).collect::<Vec<_>>().join(","))
}

/// Also returns whether it loses digits.
pub(super) fn converter(column: &Column, attribute: &Attribute) -> Verdict<(Converter, bool)> {
    let has_millis = (0..=3).contains(&attribute.base_modifier);
    let natural = match Converter::new(&attribute.logical_type()).unwrap_or(Converter::String) {
        Converter::String if attribute.base_type == Some(PgType::NUMERIC) => Converter::Decimal(usize::MAX, usize::MAX),
        Converter::Time(_) if has_millis => Converter::Time(3),
        Converter::Timestamp(_) if has_millis => Converter::Timestamp(3),
        natural => natural,
    };
    let converter = Converter::new(&column.data_type).filter(|it| it.accepts(&natural)).ok_or_else(|| {
        format!(
            "the column {} has the type {} in PostgreSQL, which cannot be read as {}; declare it as {}",
            column.name,
            attribute.type_name,
            column.data_type,
            attribute.logical_type()
        )
    })?;
    let rounds = converter.rounds(&natural);
    let is_padded = attribute.base_type == Some(PgType::BPCHAR);
    Ok((if is_padded { converter.without_padding() } else { converter }, rounds))
}

pub(super) fn precision_loss(column: &Column, attribute: &Attribute) -> String {
    format!("the column {} loses digits unless it is declared as {}", column.name, attribute.logical_type())
}
