//! Lists the names in the stored form of a plan, which its reader has to know. They come from the
//! plan's own `Serialize`, so no field or variant that is added later can be missed.

use std::collections::BTreeSet;
use std::fmt::Error;

use serde::{Serialize, Serializer, ser};

/// The variant of a stored expression that starts with the id of an overload.
const CALL: (&str, &str) = ("Operation", "Call");

/// What a stored plan, or a part of one, names.
#[derive(Debug, Default)]
pub struct StoredNames {
    /// Each with the name of its enum.
    pub variants: BTreeSet<(&'static str, &'static str)>,
    /// Each with the name of its struct or enum.
    pub fields: BTreeSet<(&'static str, &'static str)>,
    /// The ids of function overloads.
    pub overloads: BTreeSet<String>,
    /// The types whose fields are being visited.
    owners: Vec<&'static str>,
    expects_overload: bool,
}

impl StoredNames {
    /// Adds the names in a value.
    ///
    /// # Errors
    /// The value has no stored form.
    pub fn add(&mut self, value: &impl Serialize) -> Result<(), Error> {
        value.serialize(self)
    }
}

macro_rules! ignore_scalars {
    ($($method:ident($type:ty),)*) => {$(
        fn $method(self, _: $type) -> Result<(), Error> {
            Ok(())
        }
    )*};
}

impl Serializer for &mut StoredNames {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    ignore_scalars! {
        serialize_i8(i8), serialize_i16(i16), serialize_i32(i32), serialize_i64(i64),
        serialize_u8(u8), serialize_u16(u16), serialize_u32(u32), serialize_u64(u64),
        serialize_f32(f32), serialize_f64(f64), serialize_bool(bool), serialize_char(char),
        serialize_bytes(&[u8]), serialize_unit_struct(&'static str),
    }

    fn serialize_str(self, text: &str) -> Result<(), Error> {
        if std::mem::take(&mut self.expects_overload) {
            self.overloads.insert(text.to_owned());
        }
        Ok(())
    }

    fn serialize_none(self) -> Result<(), Error> {
        Ok(())
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Error> {
        value.serialize(self)
    }

    fn serialize_unit(self) -> Result<(), Error> {
        Ok(())
    }

    fn serialize_unit_variant(self, name: &'static str, _: u32, variant: &'static str) -> Result<(), Error> {
        self.variants.insert((name, variant));
        Ok(())
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &'static str, value: &T) -> Result<(), Error> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        _: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<(), Error> {
        self.variants.insert((name, variant));
        value.serialize(self)
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Self, Error> {
        Ok(self)
    }

    fn serialize_tuple(self, _: usize) -> Result<Self, Error> {
        Ok(self)
    }

    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<Self, Error> {
        Ok(self)
    }

    fn serialize_tuple_variant(
        self,
        name: &'static str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Self, Error> {
        self.variants.insert((name, variant));
        self.expects_overload = (name, variant) == CALL;
        Ok(self)
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Self, Error> {
        Ok(self)
    }

    fn serialize_struct(self, name: &'static str, _: usize) -> Result<Self, Error> {
        self.owners.push(name);
        Ok(self)
    }

    fn serialize_struct_variant(
        self,
        name: &'static str,
        _: u32,
        variant: &'static str,
        len: usize,
    ) -> Result<Self, Error> {
        self.variants.insert((name, variant));
        self.serialize_struct(name, len)
    }
}

macro_rules! visit_elements {
    ($($trait:ident: $($method:ident)+,)*) => {$(
        impl ser::$trait for &mut StoredNames {
            type Ok = ();
            type Error = Error;

            $(fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
                value.serialize(&mut **self)
            })+

            fn end(self) -> Result<(), Error> {
                Ok(())
            }
        }
    )*};
}

visit_elements! {
    SerializeSeq: serialize_element,
    SerializeTuple: serialize_element,
    SerializeTupleStruct: serialize_field,
    SerializeTupleVariant: serialize_field,
    SerializeMap: serialize_key serialize_value,
}

macro_rules! visit_fields {
    ($($trait:ident),*) => {$(
        impl ser::$trait for &mut StoredNames {
            type Ok = ();
            type Error = Error;

            fn serialize_field<T: Serialize + ?Sized>(&mut self, field: &'static str, value: &T) -> Result<(), Error> {
                let owner = *self.owners.last().ok_or(Error)?;
                self.fields.insert((owner, field));
                value.serialize(&mut **self)
            }

            fn end(self) -> Result<(), Error> {
                self.owners.pop();
                Ok(())
            }
        }
    )*};
}

visit_fields!(SerializeStruct, SerializeStructVariant);
