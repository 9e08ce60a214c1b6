//! `window_type` and `window_size`: a source whose record keys end in a window. The window's bounds
//! are its last two key columns, as in a windowed table that a pipeline writes.

use super::catalog::{Definition, DefinitionColumn};
use super::edition::needs_newer_rules;
use super::session::Session;
use super::source::{Options, parse_duration};
use crate::sql::{Error, Setting};
use leat_plan::{ColumnOrigin, Format, KeyWindow, KeyWindowKind, Window};
use leat_values::value::{Type, Value};

/// ksqlDB's names of a window's start and end.
pub(super) const WINDOW_BOUNDS: [&str; 2] = ["WINDOWSTART", "WINDOWEND"];

/// Adds the window to the key of a definition, if the options declare one.
pub(super) fn add_window(options: &Options<'_>, definition: &mut Definition, session: &Session) -> Result<(), Error> {
    let size = options.find("window_size");
    let Some(setting) = options.find("window_type") else {
        let error = |size: &Setting| Error::at(size.at, "window_size needs a window_type");
        return size.map_or(Ok(()), |size| Err(error(size).expected("window_type='TUMBLING' or 'HOPPING'")));
    };
    if !session.corrections().has_extended_options {
        return Err(needs_newer_rules(setting.at, "window_type"));
    }
    let kind = window_kind(setting, size)?;
    let key_columns = definition.key_fields().len();
    if key_columns == 0 || definition.key_format == Format::None {
        let error = Error::at(setting.at, "a windowed source needs a key");
        return Err(error.expected("a KEY column, and a key_format other than NONE"));
    }
    let is_key = |column: &DefinitionColumn| matches!(column.origin, ColumnOrigin::Key(_));
    let position = definition.columns.iter().rposition(is_key).map_or(0, |last| last + 1);
    for constraint in definition.constraints.iter_mut().filter(|it| it.column >= position) {
        constraint.column += WINDOW_BOUNDS.len();
    }
    for computed in definition.columns.iter_mut().filter_map(|column| column.computed.as_mut()) {
        computed.map_columns(&|column| if column < position { column } else { column + WINDOW_BOUNDS.len() });
    }
    for (index, name) in WINDOW_BOUNDS.into_iter().enumerate() {
        if definition.columns.iter().any(|column| column.name.eq_ignore_ascii_case(name)) {
            let error = Error::at(setting.at, format!("a windowed source has the column {name} already"));
            return Err(error.expected("no declaration of it"));
        }
        let origin = ColumnOrigin::Key(key_columns + index);
        let column = DefinitionColumn::new(name.to_owned(), Type::BigInt.into(), origin);
        definition.columns.insert(position + index, column);
    }
    (definition.windowed, definition.key_window) =
        (true, Some(KeyWindow { kind, key_columns, has_final_results: false }));
    Ok(())
}

fn window_kind(setting: &Setting, size: Option<&Setting>) -> Result<KeyWindowKind, Error> {
    match (setting.value.to_ascii_uppercase().as_str(), size) {
        ("SESSION", None) => Ok(KeyWindowKind::Session),
        ("SESSION", Some(size)) => Err(Error::at(size.at, "sessions have no size").expected("no window_size")),
        ("TUMBLING", Some(size)) => Ok(KeyWindowKind::Tumbling { size_ms: size_ms(size)? }),
        ("HOPPING", Some(size)) => Ok(KeyWindowKind::Hopping { size_ms: size_ms(size)? }),
        ("TUMBLING" | "HOPPING", None) => {
            Err(Error::at(setting.at, "the size of the windows is missing").expected("window_size='30 SECONDS'"))
        }
        _ => Err(Error::at(setting.value_location, format!("there is no window type '{}'", setting.value))
            .expected("TUMBLING, HOPPING or SESSION")),
    }
}

fn size_ms(size: &Setting) -> Result<i64, Error> {
    let invalid = || Error::at(size.value_location, format!("'{}' is not a window size", size.value));
    let size_ms = parse_duration(&size.value, size.value_location).ok().flatten().filter(|ms| *ms > 0);
    size_ms.ok_or_else(|| invalid().expected("a positive duration, like '30 SECONDS'"))
}

/// The binary form of these windows in a key, if Kafka Streams has one.
pub(super) fn key_window_kind(window: &Window) -> Option<KeyWindowKind> {
    match *window {
        Window::Hopping { size_ms, advance_ms, .. } if size_ms == advance_ms => {
            Some(KeyWindowKind::Tumbling { size_ms })
        }
        Window::Hopping { size_ms, .. } => Some(KeyWindowKind::Hopping { size_ms }),
        Window::Session { .. } => Some(KeyWindowKind::Session),
        Window::None | Window::Cumulate { .. } | Window::Civil { .. } => None,
    }
}

/// The options that declare a window.
pub(super) fn window_options(window: KeyWindow) -> Vec<(&'static str, String)> {
    let size = window.kind.size_ms().map(|ms| ("window_size", format!("{ms} MILLISECONDS")));
    std::iter::once(("window_type", window.kind.name().to_owned())).chain(size).collect()
}

/// The bound of the window that a row of a definition lacks for its key.
pub(super) fn missing_bound(definition: &Definition, row: &[Value]) -> Option<&'static str> {
    let window = definition.key_window?;
    let stored_bounds = if window.kind == KeyWindowKind::Session { 2 } else { 1 };
    let is_null =
        |name: &&str| definition.columns.iter().zip(row).any(|(column, value)| column.name == *name && value.is_null());
    WINDOW_BOUNDS.into_iter().take(stored_bounds).find(is_null)
}
