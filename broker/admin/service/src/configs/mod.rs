//! Describes and alters the configurations of topics, brokers, groups and loggers.
//!
//! ```text
//! resource  what a request names
//! target    a resource in the image: its current values, and the record that changes them
//! alter, describe
//! ```

pub(crate) mod alter;
pub(crate) mod describe;
mod resource;
mod target;

pub use self::alter::{AlterMode, ConfigAlteration, ConfigChange, ConfigOperation};
pub use self::describe::{ConfigSynonym, ConfigValue};
pub use self::resource::{ConfigResource, ResourceType};
