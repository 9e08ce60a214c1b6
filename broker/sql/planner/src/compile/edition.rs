//! The edition of SQL that a statement is compiled with. Three stored settings select it, and only
//! this file decodes them.
//!
//! ```text
//! settings -> Edition -+-> Corrections   what all dialects do
//!                      +-> RuleTable     what one dialect does
//! ```

use super::corrections::Corrections;
use super::rule_table::TableVariant;
use crate::sql::Error;
use sqlparser::tokenizer::Location;
use std::collections::BTreeMap;
use std::sync::OnceLock;

/// The rules version, which users can set. A statement without it has version 1.
pub const RULES_SETTING: &str = "rules";

/// How a statement is planned. Releases before 0.4.0 stored none. `SET` does not accept it.
pub const ENGINE_SETTING: &str = "engine";

/// The revision of rules version 3. Releases up to 0.4.0 stored none. `SET` does not accept it.
pub const REVISION_SETTING: &str = "rules.revision";

/// The settings that select an edition.
pub const EDITION_SETTINGS: [&str; 3] = [RULES_SETTING, ENGINE_SETTING, REVISION_SETTING];

/// The rules version of new statements.
pub const LATEST_RULES_VERSION: u32 = 3;

/// The revision of new statements. A released revision never changes.
pub const LATEST_REVISION: u32 = 1;

/// The value of [`ENGINE_SETTING`] that asks for a graph wherever there is one.
pub const GRAPH_ENGINE: &str = "graph";

/// The value that is stored instead if there was none, so that the pipeline stays linear in every release.
pub const LINEAR_ENGINE: &str = "linear";

/// The value with which `UPGRADE` converts a linear pipeline of an earlier release: the graph of the
/// plan that it had, which its state belongs to.
pub const CONVERTED_ENGINE: &str = "converted";

/// The states of [`ENGINE_SETTING`].
#[derive(Debug, Clone, Copy)]
pub(super) enum Engine {
    Unset,
    Converted,
    Linear,
    Graph,
}

impl Engine {
    const COUNT: usize = Engine::Graph as usize + 1;

    /// Whether the text has the meaning that release 0.4.0 gave it.
    pub(super) fn is_revised(self) -> bool {
        matches!(self, Engine::Linear | Engine::Graph)
    }

    pub(super) fn lowers_plans(self) -> bool {
        matches!(self, Engine::Converted | Engine::Graph)
    }
}

/// The decoded [`EDITION_SETTINGS`].
#[derive(Debug, Clone, Copy)]
pub(super) struct Edition {
    pub(super) version: u32,
    pub(super) engine: Engine,
    pub(super) revision: u32,
}

impl Edition {
    pub(super) fn of(settings: &BTreeMap<String, String>) -> Edition {
        let version = rules_version(settings).min(LATEST_RULES_VERSION);
        let engine = match settings.get(ENGINE_SETTING).map(String::as_str) {
            None => Engine::Unset,
            Some(CONVERTED_ENGINE) => Engine::Converted,
            Some(LINEAR_ENGINE) => Engine::Linear,
            Some(_) => Engine::Graph,
        };
        let revision = settings.get(REVISION_SETTING).filter(|_| version >= 3 && engine.is_revised());
        Edition { version, engine, revision: revision.and_then(|it| it.parse().ok()).unwrap_or(0).min(LATEST_REVISION) }
    }

    pub(super) fn latest_settings() -> [(String, String); 3] {
        [
            (RULES_SETTING.to_owned(), LATEST_RULES_VERSION.to_string()),
            (ENGINE_SETTING.to_owned(), GRAPH_ENGINE.to_owned()),
            (REVISION_SETTING.to_owned(), LATEST_REVISION.to_string()),
        ]
    }

    /// The rows are shared, since the compiler copies its rules into every frame of its recursion.
    pub(super) fn corrections(self) -> &'static Corrections {
        // Only the latest version has revisions, so their sum identifies both.
        const COUNT: usize = (LATEST_RULES_VERSION + LATEST_REVISION + 1) as usize * Engine::COUNT;
        static ROWS: [OnceLock<Corrections>; COUNT] = [const { OnceLock::new() }; COUNT];
        let index = (self.version + self.revision) as usize * Engine::COUNT + self.engine as usize;
        ROWS[index].get_or_init(|| Corrections::new(self))
    }

    pub(super) fn table(self) -> TableVariant {
        match (self.version, self.engine.is_revised()) {
            (1, _) => TableVariant::Uniform,
            (_, false) => TableVariant::Lenient,
            (_, true) => TableVariant::Current,
        }
    }
}

/// The rules version of a statement, as users see it.
pub fn rules_version(settings: &BTreeMap<String, String>) -> u32 {
    settings.get(RULES_SETTING).and_then(|version| version.parse().ok()).unwrap_or(1)
}

/// The settings with which release 0.4.0 would have stored a statement of an earlier one.
pub fn revised(settings: &BTreeMap<String, String>) -> Option<BTreeMap<String, String>> {
    let mut settings = settings.clone();
    settings.insert(ENGINE_SETTING.to_owned(), GRAPH_ENGINE.to_owned()).is_none().then_some(settings)
}

/// The error for a form that the statement's rules version lacks.
pub(super) fn needs_newer_rules(at: Location, form: &str) -> Error {
    Error::unsupported(at, format!("{form} is not supported before rules version 3")).expected("SET 'rules' = '3'")
}

/// The error for a form in a statement that continues one of a release without that form.
pub(super) fn needs_newer_release(at: Location, form: &str) -> Error {
    Error::unsupported(at, format!("{form} is not supported in the SQL of releases before 0.4.0"))
}
