//! Selects topics and groups by regular expressions for their whole names.

use regex::{RegexSet, RegexSetBuilder};

use crate::error::{Error, Result};

const COMPILED_BYTES_MAX: usize = 4 << 20;

pub(crate) struct Patterns {
    set: RegexSet,
    /// For each pattern, whether it starts with `_`.
    has_underscore: Vec<bool>,
}

impl Patterns {
    pub(crate) fn new(patterns: &[String]) -> Result<Patterns> {
        let compile = |patterns: Vec<String>| {
            let set = RegexSetBuilder::new(patterns).size_limit(COMPILED_BYTES_MAX).build();
            set.map_err(|error| {
                Error::new(format!("a pattern must be a regular expression, such as 'shop.*': {error}"))
            })
        };
        // An unbalanced one could leave its group.
        compile(patterns.to_vec())?;
        let set = compile(patterns.iter().map(|it| format!("^(?:{it})$")).collect())?;
        Ok(Patterns { set, has_underscore: patterns.iter().map(|it| it.starts_with('_')).collect() })
    }

    pub(crate) fn matches(&self, name: &str) -> bool {
        self.set.is_match(name)
    }

    /// The topics of registries and other tools start with `_`, and need a pattern that does so too.
    pub(crate) fn matches_topic(&self, name: &str) -> bool {
        self.set.matches(name).iter().any(|index| self.has_underscore[index] || !name.starts_with('_'))
    }
}
