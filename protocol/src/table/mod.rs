//! The tables that define messages: each field appears once, with its versions, type and default.
//!
//! ```text
//! messages! {
//!     Fetch: FetchRequest => FetchResponse;
//!
//!     /// Requests records.
//!     request FetchRequest {
//!         [4-14]            replica_id: i32 = -1,
//!         [7+ strict]       session_id: i32,
//!         [12+ tag 0]       cluster_id: Option<Str>,
//!         [0+ null 10+]     name: Option<Str> = Some(Str::default()),
//!     }
//! }
//! ```
//!
//! From a table the macro generates the struct, its `Default`, decoder, encoder and
//! [`Layout`](layout::Layout). In the first column, `4+` and `4-14` are the versions that have the
//! field; `null 10+` are those in which an `Option` may be null (all, if omitted); `tag 0` makes it
//! a tagged field; `strict` makes it an error to encode a non-default value in a version without
//! the field. Requests mark the fields that are not `ignorable` in Kafka's schema; a response omits
//! the fields that its version does not have.
//!
//! A struct that is also encoded on its own, to be stored in a log, is declared as `record` instead
//! of `struct`.
//!
//! A file of messages that belong to no API starts with its versions,
//! `versions 0-3, flexible never;`, and uses `blob` instead of `request`.

pub(crate) mod field;
pub mod layout;

/// Parses the first column of a table, such as `[12+ tag 0]`, into a `Column`.
macro_rules! column {
    (@words $column:expr;) => { $column };
    (@words $column:expr; null $min:literal + $($rest:tt)*) => {
        column!(@words $column.null(Versions::since($min)); $($rest)*)
    };
    (@words $column:expr; tag $tag:literal $($rest:tt)*) => { column!(@words $column.tag($tag); $($rest)*) };
    (@words $column:expr; strict $($rest:tt)*) => { column!(@words $column.strict(); $($rest)*) };
    ($min:literal + $($rest:tt)*) => { column!(@words Column::new(Versions::since($min)); $($rest)*) };
    ($min:literal - $max:literal $($rest:tt)*) => {
        column!(@words Column::new(Versions { min: $min, max: $max }); $($rest)*)
    };
}

/// Expands to the block only if the column has `tag`. Few fields do, and the compiler would
/// otherwise check the dead code of all the others.
macro_rules! if_tagged {
    ([] $block:tt) => {};
    ([tag $($rest:tt)*] $block:tt) => { $block };
    ([$other:tt $($rest:tt)*] $block:tt) => { if_tagged!([$($rest)*] $block) };
}

/// Like `if_tagged`, for columns that have `tag` or `strict`.
macro_rules! if_tagged_or_strict {
    ([] $block:tt) => {};
    ([tag $($rest:tt)*] $block:tt) => { $block };
    ([strict $($rest:tt)*] $block:tt) => { $block };
    ([$other:tt $($rest:tt)*] $block:tt) => { if_tagged_or_strict!([$($rest)*] $block) };
}

macro_rules! default {
    ($type:ty) => {
        <$type>::default()
    };
    ($type:ty, $value:expr) => {
        $value
    };
}

/// Generates the message types of one file from their tables. The module documentation describes
/// the syntax.
macro_rules! messages {
    (versions $min:literal-$max:literal, flexible never; $($rest:tt)+) => {
        use $crate::table::prelude::*;

        const SCHEMA: Schema = Schema { versions: Versions { min: $min, max: $max }, flexible_since: i16::MAX };

        messages!(@items $($rest)+);
    };

    ($api:ident: $request:ident => $response:ident; $($rest:tt)+) => {
        use $crate::table::prelude::*;

        const SCHEMA: Schema = Schema::of($crate::ApiKey::$api);

        impl $crate::messages::Request for $request {
            const KEY: $crate::ApiKey = $crate::ApiKey::$api;
            type Response = $response;
        }

        messages!(@items $($rest)+);
    };

    (@items) => {};
    (@items $(#[doc = $doc:literal])* $role:ident $name:ident { $($body:tt)* } $($rest:tt)*) => {
        messages!(@struct [$($doc)*] $name $($body)*);
        messages!(@role $role $name);
        messages!(@items $($rest)*);
    };

    (@role struct $name:ident) => {};
    (@role request $name:ident) => { messages!(@message $name); };
    (@role response $name:ident) => { messages!(@message $name); };
    (@role record $name:ident) => { messages!(@message $name); };
    (@role blob $name:ident) => {
        messages!(@message $name);

        impl $crate::messages::Blob for $name {
            const VERSIONS: Versions = SCHEMA.versions;
        }
    };

    (@message $name:ident) => {
        impl $crate::messages::Message for $name {
            const LAYOUT: &'static Layout = &Self::LAYOUT;

            #[inline]
            fn decode(r: &mut Reader, version: i16) -> Result<Self, Error> {
                <Self as Field>::read(r, SCHEMA.context(version)?)
            }

            #[inline]
            fn encode(&self, w: &mut Writer, version: i16) -> Result<(), Error> {
                <Self as Field>::write(self, w, SCHEMA.context(version)?)
            }

            #[inline]
            fn errors(&self, found: &mut dyn FnMut(ErrorCode)) {
                <Self as Field>::errors(self, found);
            }

            #[inline]
            fn throttle(&mut self, ms: i32) {
                <Self as Field>::set(self, "", "throttle_time_ms", ms);
            }
        }
    };

    (@struct [$($sdoc:literal)*] $name:ident $(
        $(#[doc = $doc:literal])* [$($column:tt)+] $field:ident: $type:ty $(= $default:expr)?
    ),* $(,)?) => {
        $(#[doc = $sdoc])*
        #[derive(Debug, Clone, PartialEq)]
        pub struct $name {
            $($(#[doc = $doc])* pub $field: $type,)*
        }

        impl Default for $name {
            #[inline]
            fn default() -> Self {
                Self { $($field: default!($type $(, $default)?),)* }
            }
        }

        impl $name {
            pub(crate) const LAYOUT: Layout = Layout {
                name: stringify!($name),
                doc: concat!($($sdoc, "\n",)* ""),
                fields: &[$(FieldLayout {
                    name: $crate::table::layout::plain(stringify!($field)),
                    doc: concat!($($doc, "\n",)* ""),
                    kind: <$type as Field>::KIND,
                    option: <$type as Field>::OPTION,
                    column: column!($($column)+),
                    default: concat!($(stringify!($default))?),
                },)*],
            };
        }

        const _: () = $name::LAYOUT.check(SCHEMA.flexible_since);

        impl Field for $name {
            const KIND: Kind = Kind::Struct(&Self::LAYOUT);
            const MIN_SIZE: usize = 0 $(
                + if column!($($column)+).in_body_of_all(SCHEMA.versions) {
                    <$type as Field>::MIN_SIZE
                } else {
                    0
                }
            )*;

            fn read(r: &mut Reader, cx: Context) -> Result<Self, Error> {
                let mut _value = Self { $($field: {
                    const COLUMN: Column = column!($($column)+);
                    if COLUMN.in_body(cx.version) {
                        let cx = Context { nullable: COLUMN.nullable.contains(cx.version), ..cx };
                        <$type as Field>::read(r, cx)
                            .map_err(|e| e.at(concat!(stringify!($name), ".", stringify!($field))))?
                    } else {
                        default!($type $(, $default)?)
                    }
                },)* };
                if cx.flexible {
                    r.tagged_fields(|_r, _tag| {
                        $(if_tagged!([$($column)+] {
                            const COLUMN: Column = column!($($column)+);
                            if COLUMN.is_tagged(_tag, cx.version) {
                                let cx = Context { nullable: COLUMN.nullable.contains(cx.version), ..cx };
                                _value.$field = <$type as Field>::read(_r, cx)
                                    .map_err(|e| e.at(concat!(stringify!($name), ".", stringify!($field))))?;
                                return Ok(true);
                            }
                        });)*
                        Ok(false)
                    })?;
                }
                Ok(_value)
            }

            fn write(&self, w: &mut Writer, cx: Context) -> Result<(), Error> {
                let mut _tagged = 0u32;
                $({
                    const COLUMN: Column = column!($($column)+);
                    const NAME: &str = concat!(stringify!($name), ".", stringify!($field));
                    if COLUMN.in_body(cx.version) {
                        let cx = Context { nullable: COLUMN.nullable.contains(cx.version), ..cx };
                        <$type as Field>::write(&self.$field, w, cx).map_err(|e| e.at(NAME))?;
                    }
                    if_tagged_or_strict!([$($column)+] {
                        if !COLUMN.in_body(cx.version) && self.$field != default!($type $(, $default)?) {
                            if COLUMN.versions.contains(cx.version) {
                                _tagged += 1;
                            } else if COLUMN.strict {
                                return Err(Error::from(ErrorKind::NotInVersion(cx.version)).at(NAME));
                            }
                        }
                    });
                })*
                if !cx.flexible {
                    return Ok(());
                }
                w.uvarint(_tagged);
                if _tagged == 0 {
                    return Ok(());
                }
                $(if_tagged!([$($column)+] {
                    const COLUMN: Column = column!($($column)+);
                    if let Some(tag) = COLUMN.tag
                        && COLUMN.versions.contains(cx.version)
                        && self.$field != default!($type $(, $default)?)
                    {
                        let cx = Context { nullable: COLUMN.nullable.contains(cx.version), ..cx };
                        w.tagged(tag, |w| <$type as Field>::write(&self.$field, w, cx))
                            .map_err(|e| e.at(concat!(stringify!($name), ".", stringify!($field))))?;
                    }
                });)*
                Ok(())
            }

            #[inline]
            fn errors(&self, found: &mut dyn FnMut(ErrorCode)) {
                $(<$type as Field>::errors(&self.$field, found);)*
            }

            #[inline]
            fn set(&mut self, _own: &str, name: &str, value: i32) {
                $(<$type as Field>::set(&mut self.$field, stringify!($field), name, value);)*
            }
        }

        impl Nullable for $name {
            #[inline]
            fn read_nullable(r: &mut Reader, cx: Context) -> Result<Option<Self>, Error> {
                $crate::table::field::read_nullable_struct(r, cx)
            }

            #[inline]
            fn write_nullable(value: Option<&Self>, w: &mut Writer, cx: Context) -> Result<(), Error> {
                $crate::table::field::write_nullable_struct(value, w, cx)
            }
        }
    };
}

/// The names that the macros' output uses.
pub(crate) mod prelude {
    pub(crate) use super::field::{Context, Field, Nullable};
    pub(crate) use super::layout::{Column, FieldLayout, Kind, Layout, Versions};
    pub(crate) use crate::messages::{Blob, Schema};
    pub(crate) use crate::wire::{Error, ErrorKind, Reader, Records, Writer};
    pub(crate) use crate::{Bytes, ErrorCode, Str, Uuid};
}
