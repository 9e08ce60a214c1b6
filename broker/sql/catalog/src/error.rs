//! Errors in looking up and compiling stored statements.

use leat_metadata::ErrorKind;
use leat_planner::compile::ResolutionError;
use leat_planner::sql;

/// Why a name cannot be resolved or used, or a stored statement cannot be compiled.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CatalogError {
    #[error("there is no '{name}'")]
    UnknownName { name: String },
    #[error("there is no pipeline '{name}'")]
    UnknownPipeline { name: String },
    #[error("there is no savepoint '{name}'")]
    UnknownSavepoint { name: String },
    #[error("the name {name} is already in use: choose another one")]
    NameInUse { name: String },
    #[error(
        "{owner} has defined {name} without the permission to create a topic of that name, so it may not be what you \
         mean: use another name, drop the definition without its topic, or grant that permission"
    )]
    NameTaken { name: String, owner: String },
    #[error("{topic} is an internal topic, which SQL cannot create, write or delete; use another topic")]
    InternalTopic { topic: String },
    #[error("dropping {name} needs the permission to describe the topics that it reads")]
    HiddenSources { name: String },
    #[error("the statement is not a pipeline")]
    NotAPipeline,
    #[error("the text has no statement")]
    EmptyText,
    #[error("the statement joins nothing")]
    NoJoin,
    #[error("the statement defines nothing")]
    NoDefinition,
    #[error("its stored plan cannot be read: {0}")]
    StoredPlan(String),
    #[error("its stored definition cannot be read: {0}")]
    StoredDefinition(#[from] ResolutionError),
    #[error("{0}")]
    PlannerCrash(String),
    #[error(transparent)]
    Sql(Box<sql::Error>),
}

impl From<sql::Error> for CatalogError {
    fn from(error: sql::Error) -> Self {
        CatalogError::Sql(Box::new(error))
    }
}

impl CatalogError {
    /// The category of the error, such as not found or invalid.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::UnknownName { .. } | Self::UnknownPipeline { .. } | Self::UnknownSavepoint { .. } => {
                ErrorKind::NotFound
            }
            Self::NameInUse { .. } | Self::NameTaken { .. } => ErrorKind::AlreadyExists,
            Self::InternalTopic { .. } | Self::HiddenSources { .. } => ErrorKind::Denied,
            Self::StoredPlan(_) | Self::StoredDefinition(_) | Self::PlannerCrash(_) => ErrorKind::Internal,
            Self::NotAPipeline | Self::EmptyText | Self::NoJoin | Self::NoDefinition | Self::Sql(_) => {
                ErrorKind::Invalid
            }
        }
    }
}
