//! The macro that turns a table of properties into a config struct.

/// Generates a builder. Each row defines one property: `"name", field: Type = default, check,
/// "valid values";` where `check` is a closure over `&Type`, or `any` with an empty string if every
/// value of the type is valid. Keys that are not in the table are looked up in the `common` field.
/// Fields listed after `common` are not properties and cannot be set by name. With
/// `field [flag]`, setting the property also sets such a field to true.
macro_rules! table {
    (
        $(#[$meta:meta])*
        pub struct $name:ident with $common:ident: $common_type:ty $(, $own:ident: $own_type:ty)*;
        $( $(#[$doc:meta])* $key:literal, $field:ident $([$is_set:ident])?: $type:ty = $default:expr, $check:expr, $right:literal; )*
    ) => {
        $crate::config::table::plain! {
            $(#[$meta])*
            pub struct $name with $common: $common_type $(, $own: $own_type)*;
            $( $(#[$doc])* $key, $field $([$is_set])?: $type = $default, $check, $right; )*
        }

        impl $name {
            /// Returns the names of all properties that this client supports.
            pub fn keys() -> impl Iterator<Item = &'static str> {
                let common = <$common_type>::own_keys().iter().chain($crate::config::SecurityConfig::own_keys());
                Self::own_keys().iter().chain(common).copied()
            }

            /// Sets a property by its Kafka name.
            ///
            /// # Errors
            /// The key is unknown (the message suggests the closest known key), or the value is
            /// invalid.
            pub fn set(mut self, key: &str, value: impl AsRef<str>) -> Result<Self, $crate::Error> {
                match self.put(key, value.as_ref().trim()) {
                    Ok(()) => Ok(self),
                    Err(None) => Err($crate::Error::unknown_key(key, $crate::config::suggest::nearest(key, Self::keys()))),
                    Err(Some(error)) => Err(error),
                }
            }

            /// Returns a property's value as a string, by its Kafka name, or `None` if the key is
            /// unknown.
            pub fn get(&self, key: &str) -> Option<String> {
                self.show(key)
            }

            $(
                $(#[$doc])*
                #[doc = ""]
                #[doc = concat!("Kafka's `", $key, "`.")]
                #[must_use]
                pub fn $field(mut self, value: $type) -> Self {
                    self.$field = value;
                    $( self.$is_set = true; )?
                    self
                }
            )*
        }
    };
}

/// Generates the config struct without the public builder methods: fields, defaults, and access by
/// property name.
macro_rules! plain {
    (
        $(#[$meta:meta])*
        $vis:vis struct $name:ident $(with $common:ident: $common_type:ty $(, $own:ident: $own_type:ty)*)?;
        $( $(#[$doc:meta])* $key:literal, $field:ident $([$is_set:ident])?: $type:ty = $default:expr, $check:expr, $right:literal; )*
    ) => {
        $(#[$meta])*
        #[derive(Debug, Clone)]
        $vis struct $name {
            $( pub(crate) $common: $common_type, $( pub(crate) $own: $own_type, )* )?
            $( $(#[$doc])* pub(crate) $field: $type, )*
        }

        impl Default for $name {
            fn default() -> Self {
                Self {
                    $( $common: <$common_type>::default(), $( $own: <$own_type>::default(), )* )?
                    $( $field: $default, )*
                }
            }
        }

        impl $name {
            pub(crate) fn own_keys() -> &'static [&'static str] {
                &[$($key),*]
            }

            pub(crate) fn show(&self, key: &str) -> Option<String> {
                match key {
                    $( $key => Some($crate::config::table::show(&self.$field)), )*
                    _ => $crate::config::table::or_none!($( self.$common.show(key) )?),
                }
            }

            /// Sets a property by name. Returns `Err(None)` if the key is unknown.
            pub(crate) fn put(&mut self, key: &str, value: &str) -> Result<(), Option<$crate::Error>> {
                match key {
                    $( $key => {
                        self.$field = $crate::config::table::parse::<$type>($key, value, $check, $right)?;
                        $( self.$is_set = true; )?
                        Ok(())
                    } )*
                    _ => $crate::config::table::or_unknown!($( self.$common.put(key, value) )?),
                }
            }

            /// Runs each property's validator, because the typed setters do not.
            pub(crate) fn check_rows(&self) -> Result<(), $crate::Error> {
                $( $crate::config::table::check::<$type>($key, &self.$field, $check, $right)?; )*
                $( self.$common.check_rows()?; )?
                Ok(())
            }
        }
    };
}

macro_rules! or_none {
    () => {
        None
    };
    ($other:expr) => {
        $other
    };
}

macro_rules! or_unknown {
    () => {
        Err(None)
    };
    ($other:expr) => {
        $other
    };
}

pub(crate) use {or_none, or_unknown, plain, table};

use super::value::Value;
use crate::Error;

/// The validator for properties that allow every value of their type.
pub(crate) fn any<T>(_: &T) -> bool {
    true
}

pub(crate) fn show(value: &impl Value) -> String {
    value.show()
}

pub(crate) fn parse<T: Value>(
    key: &'static str,
    text: &str,
    is_valid: fn(&T) -> bool,
    expected: &str,
) -> Result<T, Error> {
    let expected = if expected.is_empty() { T::EXPECTS } else { expected };
    match T::parse(text) {
        Some(value) if is_valid(&value) => Ok(value),
        _ => Err(Error::invalid_value(key, text, expected)),
    }
}

pub(crate) fn check<T: Value>(
    key: &'static str,
    value: &T,
    is_valid: fn(&T) -> bool,
    expected: &str,
) -> Result<(), Error> {
    if is_valid(value) {
        return Ok(());
    }
    let expected = if expected.is_empty() { T::EXPECTS } else { expected };
    Err(Error::invalid_value(key, &value.show(), expected))
}
