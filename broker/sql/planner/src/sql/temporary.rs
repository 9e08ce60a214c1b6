//! `CREATE TEMPORARY`. What it defines is stored, so the script of a second job finds its declarations made.

use sqlparser::tokenizer::{Token, Tokenizer};

use super::dialect::LeatDialect;
use super::{Identifier, Statement, StatementKind};

impl Statement {
    /// The statement with `IF NOT EXISTS`, if it is temporary and only repeats the stored text of its name.
    pub fn as_repeated<'a>(&self, stored_text: impl FnOnce(&Identifier) -> Option<&'a str>) -> Option<Statement> {
        let name = match &self.kind {
            StatementKind::Define(define) => &define.name,
            StatementKind::CreateAs(create) => &create.name,
            _ => return None,
        };
        let (stored, own) = (tokens(stored_text(name)?)?, tokens(&self.text)?);
        if stored != own || !super::cursor::is_word(own.get(1)?, "TEMPORARY") {
            return None;
        }
        let mut repeated = self.clone();
        match &mut repeated.kind {
            StatementKind::Define(define) => define.if_not_exists = true,
            StatementKind::CreateAs(create) => create.if_not_exists = true,
            _ => {}
        }
        Some(repeated)
    }
}

fn tokens(text: &str) -> Option<Vec<Token>> {
    let mut tokens = Tokenizer::new(&LeatDialect, text).tokenize().ok()?;
    tokens.retain(|token| !matches!(token, Token::Whitespace(_)));
    Some(tokens)
}
