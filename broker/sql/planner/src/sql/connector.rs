//! The statements that manage connections and connectors.

use sqlparser::tokenizer::Token;

use super::create::{dotted_name, settings};
use super::create_table::folded;
use super::cursor::Cursor;
use super::{Error, Identifier, Setting};

/// The name of a connection is in lower case unless it was quoted. In an action, the name of a table
/// is spelled as in the catalog.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConnectorStatement {
    /// `CREATE CONNECTION [IF NOT EXISTS] name WITH (...)`.
    CreateConnection { name: Identifier, if_not_exists: bool, settings: Vec<Setting> },
    /// `ALTER CONNECTION name [SET (...)] [RESET (...)]`.
    AlterConnection { name: Identifier, set: Vec<Setting>, reset: Vec<String> },
    /// `DROP CONNECTION [IF EXISTS] name`.
    DropConnection { name: Identifier, if_exists: bool },
    /// `SHOW CONNECTIONS`.
    ShowConnections,
    /// `SHOW CREATE CONNECTION name`.
    ShowCreateConnection(Identifier),
    /// `DESCRIBE CONNECTION name`.
    DescribeConnection(Identifier),
    /// `SHOW CONNECTORS`.
    ShowConnectors,
    /// `ALTER TABLE name [SET (...)] [RESET (...)]`. It compiles only for options of a table's driver.
    AlterTable { name: Identifier, set: Vec<Setting>, reset: Vec<String> },
    /// `PAUSE CONNECTOR name`.
    Pause(Identifier),
    /// `RESUME CONNECTOR name`, or `RESUME [CONNECTOR] name RESYNC`.
    Resume { name: Identifier, resync: bool },
    /// `DROP CONNECTOR name FORCE`: gives up the cleanup of a dropped table.
    ForceDrop(Identifier),
}

impl ConnectorStatement {
    /// Its first keywords.
    pub fn tag(&self) -> &'static str {
        match self {
            Self::CreateConnection { .. } => "CREATE CONNECTION",
            Self::AlterConnection { .. } => "ALTER CONNECTION",
            Self::DropConnection { .. } => "DROP CONNECTION",
            Self::ShowConnections | Self::ShowCreateConnection(_) | Self::ShowConnectors => "SHOW",
            Self::DescribeConnection(_) => "DESCRIBE",
            Self::AlterTable { .. } => "ALTER TABLE",
            Self::Pause(_) => "PAUSE",
            Self::Resume { .. } => "RESUME",
            Self::ForceDrop(_) => "DROP CONNECTOR",
        }
    }

    /// Whether it only returns rows.
    pub fn is_read_only(&self) -> bool {
        matches!(self.tag(), "SHOW" | "DESCRIBE")
    }
}

/// Consumes nothing if another kind of statement is next.
pub(super) fn parse(cursor: &mut Cursor<'_>) -> Result<Option<ConnectorStatement>, Error> {
    let at = cursor.location();
    // A table or pipeline can be named `connection` or `connector`.
    let has_name = matches!(cursor.peek_at(2), Token::Word(_))
        && !["EXTENDED", "FORCE", "RESYNC"].iter().any(|word| super::cursor::is_word(cursor.peek_at(2), word));
    Ok(Some(if cursor.consume(&["CREATE", "CONNECTION"]) {
        let if_not_exists = cursor.consume(&["IF", "NOT", "EXISTS"]);
        let name = connection_name(cursor)?;
        cursor.expect_word("WITH")?;
        ConnectorStatement::CreateConnection { name, if_not_exists, settings: settings(cursor)? }
    } else if cursor.consume(&["ALTER", "CONNECTION"]) {
        let (name, (set, reset)) = (connection_name(cursor)?, changes(cursor)?);
        ConnectorStatement::AlterConnection { name, set, reset }
    } else if cursor.consume(&["DROP", "CONNECTION"]) {
        let if_exists = cursor.consume(&["IF", "EXISTS"]);
        ConnectorStatement::DropConnection { name: connection_name(cursor)?, if_exists }
    } else if cursor.consume(&["SHOW", "CONNECTIONS"]) || cursor.consume(&["LIST", "CONNECTIONS"]) {
        ConnectorStatement::ShowConnections
    } else if cursor.consume(&["SHOW", "CONNECTORS"]) || cursor.consume(&["LIST", "CONNECTORS"]) {
        ConnectorStatement::ShowConnectors
    } else if cursor.consume(&["SHOW", "CREATE", "CONNECTION"]) {
        ConnectorStatement::ShowCreateConnection(connection_name(cursor)?)
    } else if has_name && (cursor.consume(&["DESCRIBE", "CONNECTION"]) || cursor.consume(&["DESC", "CONNECTION"])) {
        ConnectorStatement::DescribeConnection(connection_name(cursor)?)
    } else if has_name && cursor.consume(&["PAUSE", "CONNECTOR"]) {
        ConnectorStatement::Pause(table_name(cursor)?)
    } else if has_name && cursor.consume(&["RESUME", "CONNECTOR"]) {
        ConnectorStatement::Resume { name: table_name(cursor)?, resync: cursor.consume(&["RESYNC"]) }
    } else if let Some(name) = table_between(cursor, &["RESUME"], &["RESYNC"]) {
        ConnectorStatement::Resume { name, resync: cursor.consume(&["RESYNC"]) }
    } else if let Some(name) =
        ["TABLE", "STREAM"].into_iter().find_map(|kind| table_between(cursor, &["ALTER", kind], &["SET", "RESET"]))
    {
        let (set, reset) = changes(cursor)?;
        ConnectorStatement::AlterTable { name, set, reset }
    } else if cursor.consume(&["DROP", "CONNECTOR"]) {
        let name = table_name(cursor)?;
        if !cursor.consume(&["FORCE"]) {
            let error = Error::at(at, "a connector is dropped with its table");
            return Err(error.expected("DROP TABLE, or DROP CONNECTOR ... FORCE to give up the cleanup after it"));
        }
        ConnectorStatement::ForceDrop(name)
    } else if cursor.peek_keywords(&["CREATE", "OR", "REPLACE", "CONNECTION"]) {
        return Err(
            Error::unsupported(at, "a connection cannot be replaced").expected("ALTER CONNECTION ... SET (...)")
        );
    } else if ["SOURCE", "SINK"].into_iter().any(|kind| cursor.peek_keywords(&["CREATE", kind, "CONNECTOR"])) {
        let error = Error::unsupported(at, "a broker does not run the plugins of Kafka Connect");
        return Err(
            error.expected(format!("CREATE TABLE with 'connector' = {}", leat_connector_descriptors::choices()))
        );
    } else {
        return Ok(None);
    }))
}

pub(super) fn connection_name(cursor: &mut Cursor<'_>) -> Result<Identifier, Error> {
    cursor.expect_identifier("the name of a connection").map(folded)
}

fn table_name(cursor: &mut Cursor<'_>) -> Result<Identifier, Error> {
    cursor.expect_relation_name("the name of a table")
}

/// Consumes the keywords `before` and a name, if one of the keywords `after` follows.
fn table_between(cursor: &mut Cursor<'_>, before: &[&str], after: &[&str]) -> Option<Identifier> {
    let mut ahead = cursor.clone();
    let name = ahead.consume(before).then(|| table_name(&mut ahead))?.ok()?;
    after.iter().find(|word| ahead.peek_keywords(&[word]))?;
    *cursor = ahead;
    Some(name)
}

fn changes(cursor: &mut Cursor<'_>) -> Result<(Vec<Setting>, Vec<String>), Error> {
    let set = if cursor.consume(&["SET"]) { settings(cursor)? } else { Vec::new() };
    let mut reset = Vec::new();
    if cursor.consume(&["RESET"]) {
        cursor.expect_token(&Token::LParen)?;
        while reset.is_empty() || cursor.consume_token(&Token::Comma) {
            reset.push(dotted_name(cursor)?.to_lowercase());
        }
        cursor.expect_token(&Token::RParen)?;
    } else if set.is_empty() {
        return Err(cursor.unexpected("SET (...) or RESET (...)"));
    }
    match set.iter().find(|setting| reset.contains(&setting.name)) {
        Some(setting) => Err(Error::at(setting.at, format!("'{}' is both set and reset", setting.name))),
        None => Ok((set, reset)),
    }
}
