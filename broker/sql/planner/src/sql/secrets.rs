//! Finds the secret options in a script, which need not be valid. Expressions are never changed, so a
//! redacted statement compiles to the same plan.

use std::ops::Range;

use sqlparser::tokenizer::{Location, Token, Tokenizer, Whitespace};

use super::cursor::is_word;
use super::dialect::LeatDialect;

/// The value that is shown instead of a secret.
pub const REDACTED: &str = "******";

const SECRET_WORDS: [&str; 11] = [
    "passw",
    "passphrase",
    "pwd",
    "secret",
    "token",
    "jaas",
    "user.info",
    "user-info",
    "authorization",
    "header",
    "api-key",
];

/// After these, `'a' = 'b'` is a comparison.
const EXPRESSION_KEYWORDS: [&str; 8] = ["SELECT", "INSERT", "VALUES", "WHERE", "AS", "CHECK", "DEFAULT", "RETURN"];

/// Whether an option's value must not be shown or stored in clear.
pub fn is_secret(key: &str, value: &str) -> bool {
    let (key, value) = (key.to_ascii_lowercase(), value.trim().to_ascii_lowercase());
    // The error about a misspelled key quotes its line.
    let is_password = key == "pass" || key == "credential" || super::nearest(&key, ["password"]).is_some();
    let is_key = key.ends_with("key") && !key.ends_with(".format.key");
    if is_password || is_key || has_secret_word(&key) || key.ends_with(".properties") {
        return true;
    }
    let is_scheme = |text: &str| text.chars().all(|char| char.is_ascii_alphanumeric() || ":+-".contains(char));
    match value.split_once("://").filter(|(scheme, _)| is_scheme(scheme)) {
        Some((_, rest)) if rest.contains(['@', '%']) || rest.split(['?', ';']).skip(1).any(has_secret_word) => true,
        // The URL of a webhook is its credential.
        Some((scheme, _)) if scheme.starts_with("ht") => {
            !["confluent", "registry", "s3.endpoint", "oauth2-server"].iter().any(|it| key.contains(it))
        }
        Some(_) => false,
        None => key == "url" || key == "uri",
    }
}

fn has_secret_word(text: &str) -> bool {
    SECRET_WORDS.iter().any(|word| text.contains(word))
}

/// Replaces each secret by [`REDACTED`] in quotes.
pub fn redact(text: &str) -> String {
    replace(text, |_| format!("'{REDACTED}'"))
}

/// Like [`redact`], but all other characters keep their lines and columns.
pub(super) fn mask(text: &str) -> String {
    replace(text, |secret| secret.chars().map(|char| if char == '\n' { char } else { '*' }).collect())
}

fn replace(text: &str, replacement: impl Fn(&str) -> String) -> String {
    let (comments, tokens): (Vec<_>, Vec<_>) = tokenize(text).into_iter().partition(|it| is_comment(&it.0));
    let mut secrets = Vec::new();
    for statement in tokens.split(|(token, _)| *token == Token::SemiColon) {
        find_in_statement(statement, text, &mut secrets);
    }
    // A comment can be a hint with options, or an option that was commented out.
    for (_, range) in comments {
        let start = range.start + "--".len();
        let tokens = tokenize(text.get(start..range.end).unwrap_or_default());
        // The keys of `STATE_TTL` are the names of tables.
        let lists = tokens.split(|it| it.0 == Token::RParen);
        let lists = lists.filter(|list| !list.iter().any(|it| is_word(&it.0, "STATE_TTL")));
        let values = lists.flat_map(|list| list.windows(3)).filter_map(quoted_secret);
        secrets.extend(values.map(|value| start + value.start..start + value.end));
    }
    secrets.sort_by_key(|secret| secret.start);
    let (mut out, mut end) = (String::new(), 0);
    for secret in secrets {
        if secret.start >= end {
            out.push_str(&text[end..secret.start]);
            out.push_str(&replacement(&text[secret.clone()]));
        }
        end = end.max(secret.end);
    }
    out + &text[end..]
}

/// A token and its bytes.
type Lexeme = (Token, Range<usize>);

fn is_comment(token: &Token) -> bool {
    matches!(token, Token::Whitespace(Whitespace::SingleLineComment { .. } | Whitespace::MultiLineComment(_)))
}

/// What cannot be tokenized becomes one `EOF` token.
fn tokenize(text: &str) -> Vec<Lexeme> {
    let mut tokens = Vec::new();
    let is_complete = Tokenizer::new(&LeatDialect, text).tokenize_with_location_into_buf(&mut tokens).is_ok();
    let (mut lexemes, mut chars, mut at) = (Vec::new(), text.chars(), Location::new(1, 1));
    for token in tokens {
        let start = text.len() - chars.as_str().len();
        while at < token.span.end
            && let Some(char) = chars.next()
        {
            at = if char == '\n' { Location::new(at.line + 1, 1) } else { Location::new(at.line, at.column + 1) };
        }
        if is_comment(&token.token) || !matches!(token.token, Token::Whitespace(_)) {
            lexemes.push((token.token, start..text.len() - chars.as_str().len()));
        }
    }
    lexemes.extend((!is_complete).then(|| (Token::EOF, text.len() - chars.as_str().len()..text.len())));
    lexemes
}

fn find_in_statement(tokens: &[Lexeme], text: &str, secrets: &mut Vec<Range<usize>>) {
    let is_at = |index: usize, words: &[&str]| {
        tokens.get(index).is_some_and(|(token, _)| words.iter().any(|word| is_word(token, word)))
    };
    // An expression lasts at most until the parenthesis around its keyword closes.
    let (mut index, mut depth, mut expression_depth, mut is_alter) = (0, 0, None, false);
    while index < tokens.len() {
        depth += i64::from(tokens[index].0 == Token::LParen) - i64::from(tokens[index].0 == Token::RParen);
        expression_depth =
            expression_depth.filter(|start| *start <= depth).or(is_at(index, &EXPRESSION_KEYWORDS).then_some(depth));
        // The semicolon before a statement can be missing.
        is_alter |= is_at(index, &["ALTER"]) && is_at(index + 1, &["TABLE", "STREAM", "CONNECTION"]);
        if (is_at(index, &["WITH"]) || (is_alter && is_at(index, &["SET"])))
            && matches!(tokens.get(index + 1), Some((Token::LParen, _)))
            && !is_table_with_columns(tokens, index)
        {
            index += 2 + find_in_options(&tokens[index + 2..], text, secrets);
        } else if (index == 0 && is_at(0, &["SET", "DEFINE"]) && tokens.iter().any(|it| it.0 == Token::Eq))
            || (index > 1
                && is_at(0, &["CREATE", "ALTER"])
                && is_at(1, &["CONNECTION"])
                && starts_options(&tokens[index..]))
        {
            index += 1 + find_in_options(&tokens[index + 1..], text, secrets);
        } else {
            secrets.extend(quoted_secret(&tokens[index..]).filter(|_| expression_depth.is_none()));
            index += 1;
        }
    }
}

/// Whether the word at `index`, which precedes a parenthesis, is the name of a table.
fn is_table_with_columns(tokens: &[Lexeme], index: usize) -> bool {
    let ([.., (previous, _)], [_, _, (Token::Word(_), _), (next, _), ..]) = tokens.split_at(index) else {
        return false;
    };
    let keywords = ["TABLE", "STREAM", "VIEW", "EXISTS", "INTO"];
    (*previous == Token::Period || keywords.iter().any(|word| is_word(previous, word)))
        && !matches!(next, Token::Eq | Token::Period)
}

/// Whether the options of a connection follow the first token, although `WITH (` does not precede them.
fn starts_options(tokens: &[Lexeme]) -> bool {
    matches!(tokens, [(first, _), (second, _), ..] if !is_word(first, "RESET")
        && (*second == Token::LParen || ["WITH", "SET", "TO"].iter().any(|word| is_word(first, word))))
}

/// Returns the number of tokens in the list. After a syntax error, such as a missing quote, any of the
/// remaining text can be a part of a secret.
fn find_in_options(tokens: &[Lexeme], text: &str, secrets: &mut Vec<Range<usize>>) -> usize {
    let mut length = 0;
    for item in tokens.split_inclusive(|(token, _)| matches!(token, Token::Comma | Token::RParen)) {
        let (option, is_last) = match item {
            [option @ .., (Token::Comma, _)] => (option, false),
            [option @ .., (Token::RParen, _)] | option => (option, true),
        };
        let Some((key, value, range)) = parse_option(option) else {
            let rest = item[0].1.start..text.len();
            let lowercase = text[rest.clone()].to_ascii_lowercase();
            let is_suspect = has_secret_word(&lowercase) || lowercase.contains("://") || lowercase.contains("key'");
            secrets.extend(is_suspect.then_some(rest));
            return tokens.len();
        };
        secrets.extend(is_secret(&key, value).then_some(range));
        length += item.len();
        if is_last {
            break;
        }
    }
    length
}

/// The key, the value and its bytes.
fn parse_option(tokens: &[Lexeme]) -> Option<(String, &str, Range<usize>)> {
    let equals = tokens.iter().position(|(token, _)| *token == Token::Eq)?;
    let ([(value, range)] | [(Token::Minus, _), (value, range)]) = &tokens[equals + 1..] else { return None };
    let parts = tokens[..equals].split(|(token, _)| *token == Token::Period);
    let key: Option<Vec<&str>> = parts.map(|part| if let [(token, _)] = part { scalar(token) } else { None }).collect();
    Some((key?.join("."), scalar(value)?, range.clone()))
}

fn scalar(token: &Token) -> Option<&str> {
    match token {
        Token::Word(word) => Some(&word.value),
        Token::SingleQuotedString(text) | Token::Number(text, _) => Some(text),
        _ => None,
    }
}

/// The bytes of the value, if the tokens start with a secret `'key' = 'value'`.
fn quoted_secret(tokens: &[Lexeme]) -> Option<Range<usize>> {
    match tokens {
        [(Token::SingleQuotedString(key), _), (Token::Eq, _), (Token::SingleQuotedString(value), range), ..] => {
            is_secret(key, value).then(|| range.clone())
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_secret_remains_in_a_statement_or_in_its_syntax_error() {
        for options in [
            "WITH ('é'='ü',\r\n 'password'='hunter2')",
            "WITH (properties.sasl.jaas.config = 'a password=\"hunter2\";')",
            "WITH ('url'='postgresql://u:hunter2@db/shop', 'a'='b')",
            "WITH ('url'='jdbc:postgresql://db/shop?user=u&password=hunter2')",
            "WITH ('url'='https://example.com/hunter2')",
            "WITH ('header.x'=hunter2, 'pasword'=\"hunter2\")",
            "WITH ('a'='b' -- , 'password'='hunter2'\n)",
            "WITH ('password' 'hunter2')",
            "WITH ('password'='hunter2",
            "WITH ('password'='a'hunter2;hunter2')",
            "WITH ('username'='u, 'password'='hunter2')",
            "WTIH (password='hunter2')",
            "WITH password='hunter2'",
        ] {
            let text = format!("CREATE CONNECTION c {options}");
            let (redacted, parsed) = (redact(&text), crate::sql::parse(&text));
            assert!(parsed.is_err() || crate::sql::parse(&redacted).is_ok(), "{redacted}");
            let shown = redacted + &parsed.err().map(|error| error.render()).unwrap_or_default();
            assert!(!shown.contains("hunter2"), "{shown}");
        }
    }

    #[test]
    fn expressions_and_other_options_are_kept() {
        for text in [
            "CREATE TABLE t WITH (key_format='JSON', retention_ms=-1) AS SELECT 'token' = 'a' FROM s WHERE password = 'b'",
            "CREATE TABLE t (secret STRING, b AS secret = 'a') WITH ('key.fields'='secret', 'topic'='tokens')",
            "ALTER CONNECTION c SET ('url'='postgresql://db/tokens?sslmode=require') RESET ('password', 'secret')",
            "CREATE TABLE t (j JSONB CHECK (j ->> 'key' = 'a'), b BOOLEAN DEFAULT 'url' = 'b')",
            "CREATE VIEW v AS WITH set (token) AS (SELECT s.alter, j ->> 'url' = 'a' FROM s) SELECT * FROM set",
            "CREATE FUNCTION f(j JSONB) RETURNS BOOLEAN RETURN j ->> 'key' = 'a'",
            "SET 'ksql.persistence.default.format.key' = 'JSON'",
            "SET TIME ZONE 'UTC'; SELECT token FROM t",
        ] {
            assert_eq!(redact(text), text);
        }
    }
}
