//! `LIKE` patterns without `_`, which are matched by substring search.

use memchr::memmem::Finder;

/// A searcher takes some hundred bytes.
const LITERALS_MAX: usize = 16;

/// The literals around and between the `%` of a pattern that has at least one.
#[derive(Debug, Clone)]
pub(super) struct Literals {
    prefix: String,
    infixes: Vec<Finder<'static>>,
    suffix: String,
}

impl Literals {
    /// Plans store a pattern as its regular expression, so this recognizes that.
    pub(super) fn from_regex(regex: &str) -> Option<Literals> {
        let is_special = |char: &char| r"\.+*?()|[]{}^$#&-~".contains(*char);
        let mut chars = regex.strip_prefix("(?s)^")?.strip_suffix('$')?.chars();
        let (mut literals, mut last) = (Vec::<String>::new(), String::new());
        while let Some(char) = chars.next() {
            match char {
                '\\' => last.push(chars.next().filter(is_special)?),
                '.' if chars.next() == Some('*') && literals.len() < LITERALS_MAX => {
                    literals.push(std::mem::take(&mut last))
                }
                _ if is_special(&char) => return None,
                _ => last.push(char),
            }
        }
        let (prefix, infixes) = literals.split_first()?;
        let infixes = infixes.iter().map(|infix| Finder::new(infix).into_owned()).collect();
        Some(Literals { prefix: prefix.clone(), infixes, suffix: last })
    }

    pub(super) fn is_match(&self, text: &[u8]) -> bool {
        let inner =
            text.strip_prefix(self.prefix.as_bytes()).and_then(|rest| rest.strip_suffix(self.suffix.as_bytes()));
        inner.is_some_and(|inner| {
            self.infixes
                .iter()
                .try_fold(inner, |rest, infix| rest.get(infix.find(rest)? + infix.needle().len()..))
                .is_some()
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use crate::expr::Pattern;

    proptest! {
        #[test]
        fn substring_search_agrees_with_the_regular_expression(
            like in r"(%|%|%|a|a|é|[._*$\\]|!%){0,5}",
            texts in proptest::collection::vec(r"(a|a|é|[.*$%\\\n]){0,5}", 40),
        ) {
            let pattern = Pattern::like(&like, Some('!'), false).unwrap();
            for text in texts {
                prop_assert_eq!(pattern.is_match(&text), pattern.regex().is_match(&text));
            }
        }
    }
}
