//! Writes SQL text that parses back to the same names, types and options.

use sqlparser::tokenizer::{Location, Token, TokenWithSpan, Tokenizer};

use super::cursor::{Cursor, is_word};
use super::script::LineIndex;
use super::{ColumnOrigin, Define, Error, ObjectKind, REDACTED, is_secret};
use leat_values::logical::LogicalType;

impl Define {
    /// The text of this statement with other columns, each written as in a column list, and with
    /// further options.
    pub fn text_with(&self, columns: &[String], options: &[(&str, &str)]) -> String {
        let own_options = self.settings.iter().map(|setting| (setting.name.as_str(), setting.value.as_str()));
        let options: Vec<String> = own_options.chain(options.iter().copied()).map(option).collect();
        format!(
            "CREATE {}{} {}{} ({}) WITH ({})",
            if self.or_replace { "OR REPLACE " } else { "" },
            if self.kind == ObjectKind::Stream { "STREAM" } else { "TABLE" },
            if self.if_not_exists { "IF NOT EXISTS " } else { "" },
            if self.name.quoted { quote_identifier(&self.name.text) } else { self.name.text.clone() },
            columns.join(", "),
            options.join(", "),
        )
    }
}

/// The text of a `CREATE STREAM` or `CREATE TABLE` with further columns before and after its own, and
/// with further options. Everything else stays as it was written.
pub(crate) fn with_columns(
    text: &str,
    first: &[String],
    last: &[String],
    options: &[(&str, &str)],
) -> Result<String, Error> {
    let (parentheses, with) = outline(text)?;
    let (before, own, after, end) = match (&parentheses[..], with) {
        (&[_, end], Some(with)) => (&text[..with], None, format!(" {}", &text[with..end]), end),
        (&[open, close], None) => (&text[..open], Some(&text[open + 1..close]), String::new(), close + 1),
        (&[open, close, _, end], _) => {
            (&text[..open], Some(&text[open + 1..close]), text[close + 1..end].to_owned(), end)
        }
        _ => return Err(no_options()),
    };
    let columns: Vec<&str> =
        first.iter().map(String::as_str).chain(own).chain(last.iter().map(String::as_str)).collect();
    let options: String = options.iter().flat_map(|it| [", ".to_owned(), option(*it)]).collect();
    Ok(format!("{before}({}){after}{options}{}", columns.join(", "), &text[end..]))
}

/// The text of a declaration with these stored columns and this primary key, which has indexes of
/// them. Its other columns, its watermark and its options stay as they were written.
///
/// # Errors
/// Fails if `text` is no declaration with options.
pub fn with_physical_columns(text: &str, columns: &[(String, LogicalType)], key: &[usize]) -> Result<String, Error> {
    let mut items: Vec<String> =
        columns.iter().map(|(name, it)| format!("{} {}", quote_identifier(name), type_text(it))).collect();
    let key = Vec::from_iter(key.iter().filter_map(|&index| columns.get(index)).map(|it| quote_identifier(&it.0)));
    let key = (!key.is_empty()).then(|| format!("PRIMARY KEY ({}) NOT ENFORCED", key.join(", ")));
    let [open, close, _, _] = outline(text)?.0[..] else { return with_columns(text, &items, key.as_slice(), &[]) };
    let list = &text[open + 1..close];
    let (tokens, lines) = (tokenize(list)?, LineIndex::new(list));
    let (mut cursor, mut position) = (Cursor::new(&tokens, Location::new(0, 0)), 0);
    while !cursor.is_done() {
        let (start, is_key) =
            (cursor.rest(), cursor.peek_keywords(&["PRIMARY", "KEY"]) || cursor.peek_keywords(&["CONSTRAINT"]));
        let is_watermark = cursor.peek_keywords(&["WATERMARK", "FOR"]);
        // A named type does not parse here.
        let column = if is_key || is_watermark { None } else { super::create::column(&mut cursor).ok() };
        cursor.take_list_item();
        if let [first, .., last] = &start[..start.len() - cursor.rest().len()]
            && (is_watermark || column.is_some_and(|it| !matches!(it.origin, ColumnOrigin::Key | ColumnOrigin::Value)))
        {
            let item = &list[lines.byte_offset(list, first.span.start)..lines.byte_offset(list, last.span.end)];
            items.insert(if is_watermark { items.len() } else { position.min(items.len()) }, item.to_owned());
        }
        position += usize::from(!is_key && !is_watermark);
        cursor.next();
    }
    items.extend(key);
    Ok(format!("{}({}{}", &text[..open], items.join(", "), &text[close..]))
}

/// The text of `CREATE ... AS` before its `AS`, and its query.
///
/// # Errors
/// Fails if `text` has no `AS` after its options.
pub fn split_query(text: &str) -> Result<(&str, &str), Error> {
    let tokens = tokenize(text)?;
    let pair = tokens.windows(2).find(|pair| pair[0].token == Token::RParen && is_word(&pair[1].token, "AS"));
    let (pair, lines) = (pair.ok_or_else(no_options)?, LineIndex::new(text));
    let end = |index: usize| lines.byte_offset(text, pair[index].span.end);
    Ok((&text[..end(0)], text[end(1)..].trim_start()))
}

/// A spelling that means this type in the postgresql dialect too.
fn type_text(logical_type: &LogicalType) -> String {
    match logical_type {
        LogicalType::Float => "FLOAT4".to_owned(),
        LogicalType::Array(item) if **item == LogicalType::Float => "FLOAT4[]".to_owned(),
        LogicalType::Array(item) if !item.contains(&|it| *it == LogicalType::Float) => {
            format!("ARRAY<{}>", type_text(item))
        }
        LogicalType::Timestamp | LogicalType::TimestampMicros => format!("{logical_type:.3} WITH TIME ZONE"),
        _ => format!("{logical_type:#.3}"),
    }
}

/// The text of a declaration with these options instead of its own.
///
/// # Errors
/// Fails if `text` is no declaration with options.
pub fn with_options<'a>(text: &str, options: impl IntoIterator<Item = (&'a str, &'a str)>) -> Result<String, Error> {
    let (parentheses, with) = outline(text)?;
    let (&[.., open, close], Some(_)) = (&parentheses[..], with) else { return Err(no_options()) };
    Ok(format!("{}({}{}", &text[..open], options_text(options), &text[close..]))
}

/// `'name'='value', ...`, with secrets redacted.
pub fn options_text<'a>(options: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    let option =
        |(name, value)| format!("{}={}", string(name), string(if is_secret(name, value) { REDACTED } else { value }));
    Vec::from_iter(options.into_iter().map(option)).join(", ")
}

/// The byte offsets of a declaration's outermost parentheses, and of its `USING CONNECTION` or else `WITH`.
fn outline(text: &str) -> Result<(Vec<usize>, Option<usize>), Error> {
    let (tokens, lines) = (tokenize(text)?, LineIndex::new(text));
    let (mut depth, mut using, mut with, mut parentheses) = (0, None, None, Vec::new());
    for (index, token) in tokens.iter().enumerate() {
        depth -= i32::from(token.token == Token::RParen);
        let offset = || lines.byte_offset(text, token.span.start);
        if depth == 0 && matches!(token.token, Token::LParen | Token::RParen) {
            parentheses.push(offset());
        } else if depth == 0 && is_word(&token.token, "WITH") {
            with = Some(offset());
        } else if depth == 0 && Cursor::new(&tokens[index..], token.span.end).peek_keywords(&["USING", "CONNECTION"]) {
            using = Some(offset());
        }
        depth += i32::from(token.token == Token::LParen);
    }
    Ok((parentheses, using.or(with)))
}

fn tokenize(text: &str) -> Result<Vec<TokenWithSpan>, Error> {
    let tokens =
        Tokenizer::new(&super::dialect::LeatDialect, text).tokenize_with_location().map_err(|_| no_options())?;
    Ok(tokens.into_iter().filter(|token| !matches!(token.token, Token::Whitespace(_))).collect())
}

fn no_options() -> Error {
    Error::at(Location::new(0, 0), "the statement has no options")
}

fn string(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

fn option((name, value): (&str, &str)) -> String {
    let is_word = name.chars().all(|char| char.is_ascii_alphabetic() || char == '_');
    format!("{}={}", if is_word { name.to_owned() } else { string(name) }, string(value))
}

/// An identifier that means exactly this name, whatever its characters are.
pub fn quote_identifier(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

/// A column or a field of a struct, with all names quoted.
pub fn column_text(name: &str, logical_type: &LogicalType) -> String {
    format!("{} {logical_type:#}", quote_identifier(name))
}
