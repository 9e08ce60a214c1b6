//! A relation as the catalog describes it: one of the client's, or one of the catalog itself.

use crate::compile::{Definition, SourceKind, is_hidden_column};
use crate::sql::{Identifier, Schema};
use leat_values::expr::function::postgresql::quote_ident;
use leat_values::postgres::PgType;
use std::sync::{Arc, LazyLock};

/// A table or a view.
#[derive(Debug, Clone)]
pub struct Relation {
    /// Its exact name.
    pub name: String,
    /// Its columns, in the order of `*`.
    pub columns: Arc<[Column]>,
    /// The client is authorized to read it.
    pub can_select: bool,
    /// The client is authorized to write it.
    pub can_insert: bool,
    /// The text that has created it, if the client may see that.
    pub statement: Option<String>,
    /// The relations that a view or a materialized view names.
    pub inputs: Vec<String>,
    pub(super) schema: Schema,
    pub(super) oid: u32,
    pub(super) kind: Kind,
    /// The indexes of the columns of its primary key.
    pub(super) key: Vec<usize>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Table,
    View,
    MaterializedView,
    Index,
}

/// A column of a [`Relation`].
#[derive(Debug, Clone)]
pub struct Column {
    /// Its exact name.
    pub name: String,
    pub(in crate::compile) pg_type: PgType,
    pub(super) modifier: i32,
    pub(super) is_not_null: bool,
}

impl Relation {
    /// A topic without a declaration, so far without columns.
    pub fn topic(name: &str) -> Relation {
        Relation {
            name: name.to_owned(),
            columns: Arc::default(),
            can_select: false,
            can_insert: false,
            statement: None,
            schema: Schema::Public,
            oid: 0,
            kind: Kind::Table,
            key: Vec::new(),
            inputs: Vec::new(),
        }
    }

    /// A stream, table or view.
    pub fn of(definition: &Definition) -> Relation {
        let kind = match &definition.view {
            _ if definition.is_materialized_view => Kind::MaterializedView,
            Some(_) => Kind::View,
            None => Kind::Table,
        };
        let visible = || definition.columns.iter().enumerate().filter(|(_, it)| !is_hidden_column(&it.name));
        let has_key = kind == Kind::Table && definition.kind == SourceKind::Table;
        let key = if has_key { definition.key_columns() } else { Vec::new() };
        let columns = visible().map(|(index, column)| Column {
            name: column.name.clone(),
            pg_type: PgType::of(&column.exact_type()),
            modifier: column.time_digits.map_or_else(|| PgType::modifier(&column.exact_type()), u32::cast_signed),
            // The key of a group can be null.
            is_not_null: definition.refuses_null(index) || (key.contains(&index) && !definition.materialized),
        });
        let positions: Option<Vec<usize>> = key.iter().map(|key| visible().position(|it| it.0 == *key)).collect();
        Relation {
            columns: columns.collect(),
            kind,
            key: positions.unwrap_or_default(),
            inputs: definition.view.iter().flat_map(|view| &view.inputs).map(|it| it.name.clone()).collect(),
            ..Relation::topic(&definition.name)
        }
    }

    /// Its `pg_class.oid`, once it is in a snapshot.
    pub fn oid(&self) -> u32 {
        self.oid
    }

    pub(super) fn index_oid(&self) -> u32 {
        self.oid + 1
    }

    /// A view has no index.
    pub(super) fn rule_oid(&self) -> u32 {
        self.index_oid()
    }

    pub(super) fn constraint_oid(&self) -> u32 {
        self.oid + 2
    }

    pub(super) fn has_key(&self) -> bool {
        !self.key.is_empty()
    }

    /// The name of the primary key, and of its index.
    pub(super) fn key_name(&self) -> String {
        format!("{}_pkey", self.name)
    }

    pub(super) fn key_columns(&self) -> impl Iterator<Item = &Column> {
        self.key.iter().map(|&index| &self.columns[index])
    }

    pub(super) fn key_text(&self) -> String {
        self.key_columns().map(|column| quote_ident(&column.name)).collect::<Vec<_>>().join(", ")
    }

    pub(super) fn index(&self) -> Relation {
        let columns = self.key_columns().map(|column| Column { is_not_null: false, ..column.clone() }).collect();
        Relation { oid: self.index_oid(), kind: Kind::Index, columns, ..Relation::topic(&self.key_name()) }
    }

    pub(super) fn index_definition(&self, has_schema: bool) -> String {
        let (index, schema) = (quote_ident(&self.key_name()), if has_schema { "public." } else { "" });
        format!("CREATE UNIQUE INDEX {index} ON {schema}{} USING btree ({})", quote_ident(&self.name), self.key_text())
    }

    pub(super) fn view_definition(&self) -> Option<String> {
        let text = self.statement.as_deref().filter(|_| self.kind != Kind::Table)?;
        crate::sql::view_query(text).map(|query| format!(" {query};"))
    }

    pub(super) fn privileges(&self) -> impl Iterator<Item = &'static str> {
        [self.can_select.then_some("SELECT"), self.can_insert.then_some("INSERT")].into_iter().flatten()
    }
}

/// The relations of the catalog itself.
pub(super) static BUILT_IN: LazyLock<Vec<Relation>> =
    LazyLock::new(|| include_str!("relations.txt").split("\n\n").filter_map(parse).collect());

fn parse(paragraph: &str) -> Option<Relation> {
    let words: Vec<&str> = paragraph.split_whitespace().collect();
    let ([schema, name, oid, kind], columns) = words.split_first_chunk::<4>()?;
    let columns = columns.iter().map(|column| {
        let (name, type_name) = column.trim_end_matches('!').split_once(':')?;
        let pg_type = *PgType::ALL.iter().find(|it| it.name() == type_name)?;
        Some(Column { name: name.to_owned(), pg_type, modifier: -1, is_not_null: column.ends_with('!') })
    });
    Some(Relation {
        schema: Schema::ALL.into_iter().find(|it| it.name() == *schema)?,
        oid: oid.parse().ok()?,
        kind: if *kind == "v" { Kind::View } else { Kind::Table },
        columns: columns.collect::<Option<_>>()?,
        can_select: true,
        ..Relation::topic(name)
    })
}

/// The relation of the catalog that a name refers to. `pg_catalog` precedes `public`.
pub(in crate::compile) fn find(name: &Identifier) -> Option<&'static Relation> {
    let schema = name.schema.unwrap_or(Schema::Catalog);
    let is_alias = |it: &Relation| it.name == "pg_settings" && name.matches("pg_show_all_settings");
    BUILT_IN.iter().find(|it| it.schema == schema && (name.matches(&it.name) || is_alias(it)))
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_paragraph_after_the_heading_is_a_relation() {
        assert_eq!(super::BUILT_IN.len(), include_str!("relations.txt").matches("\n\n").count());
    }
}
