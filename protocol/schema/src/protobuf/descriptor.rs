//! The parts of `FileDescriptorProto` that a schema consists of. Unlike the types of `prost-types`,
//! these keep options as bytes, so that custom options survive decoding.

pub(super) const LABEL_OPTIONAL: i32 = 1;
pub(super) const LABEL_REQUIRED: i32 = 2;
pub(super) const LABEL_REPEATED: i32 = 3;

pub(super) const TYPE_STRING: i32 = 9;
pub(super) const TYPE_GROUP: i32 = 10;
pub(super) const TYPE_MESSAGE: i32 = 11;
pub(super) const TYPE_BYTES: i32 = 12;
pub(super) const TYPE_ENUM: i32 = 14;

#[derive(Clone, prost::Message)]
pub(super) struct FileProto {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(string, tag = "2")]
    pub(super) package: String,
    #[prost(string, repeated, tag = "3")]
    pub(super) imports: Vec<String>,
    #[prost(message, repeated, tag = "4")]
    pub(super) messages: Vec<MessageProto>,
    #[prost(message, repeated, tag = "5")]
    pub(super) enums: Vec<EnumProto>,
    #[prost(message, repeated, tag = "6")]
    pub(super) services: Vec<ServiceProto>,
    #[prost(message, repeated, tag = "7")]
    pub(super) extensions: Vec<FieldProto>,
    #[prost(bytes = "vec", tag = "8")]
    pub(super) options: Vec<u8>,
    /// Indexes into `imports`.
    #[prost(int32, repeated, packed = "false", tag = "10")]
    pub(super) public_imports: Vec<i32>,
    #[prost(string, tag = "12")]
    pub(super) syntax: String,
    /// Zero unless the syntax is `editions`.
    #[prost(int32, tag = "14")]
    pub(super) edition: i32,
}

#[derive(Clone, prost::Message)]
pub(super) struct MessageProto {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(message, repeated, tag = "2")]
    pub(super) fields: Vec<FieldProto>,
    #[prost(message, repeated, tag = "3")]
    pub(super) messages: Vec<MessageProto>,
    #[prost(message, repeated, tag = "4")]
    pub(super) enums: Vec<EnumProto>,
    #[prost(message, repeated, tag = "5")]
    pub(super) extension_ranges: Vec<RangeProto>,
    #[prost(message, repeated, tag = "6")]
    pub(super) extensions: Vec<FieldProto>,
    #[prost(bytes = "vec", tag = "7")]
    pub(super) options: Vec<u8>,
    #[prost(message, repeated, tag = "8")]
    pub(super) oneofs: Vec<OneofProto>,
    #[prost(message, repeated, tag = "9")]
    pub(super) reserved_ranges: Vec<RangeProto>,
    #[prost(string, repeated, tag = "10")]
    pub(super) reserved_names: Vec<String>,
    #[prost(int32, tag = "11")]
    pub(super) visibility: i32,
}

#[derive(Clone, prost::Message)]
pub(super) struct FieldProto {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(string, tag = "2")]
    pub(super) extendee: String,
    #[prost(int32, tag = "3")]
    pub(super) number: i32,
    #[prost(int32, tag = "4")]
    pub(super) label: i32,
    #[prost(int32, tag = "5")]
    pub(super) type_code: i32,
    #[prost(string, tag = "6")]
    pub(super) type_name: String,
    #[prost(string, optional, tag = "7")]
    pub(super) default_value: Option<String>,
    #[prost(bytes = "vec", tag = "8")]
    pub(super) options: Vec<u8>,
    #[prost(int32, optional, tag = "9")]
    pub(super) oneof_index: Option<i32>,
    #[prost(string, tag = "10")]
    pub(super) json_name: String,
    #[prost(bool, tag = "17")]
    pub(super) proto3_optional: bool,
}

#[derive(Clone, prost::Message)]
pub(super) struct OneofProto {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(bytes = "vec", tag = "2")]
    pub(super) options: Vec<u8>,
}

/// A range of numbers. Its end is inclusive in an enum, and exclusive in a message.
#[derive(Clone, prost::Message)]
pub(super) struct RangeProto {
    #[prost(int32, required, tag = "1")]
    pub(super) start: i32,
    #[prost(int32, required, tag = "2")]
    pub(super) end: i32,
    #[prost(bytes = "vec", tag = "3")]
    pub(super) options: Vec<u8>,
}

#[derive(Clone, prost::Message)]
pub(super) struct EnumProto {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(message, repeated, tag = "2")]
    pub(super) values: Vec<EnumValueProto>,
    #[prost(bytes = "vec", tag = "3")]
    pub(super) options: Vec<u8>,
    #[prost(message, repeated, tag = "4")]
    pub(super) reserved_ranges: Vec<RangeProto>,
    #[prost(string, repeated, tag = "5")]
    pub(super) reserved_names: Vec<String>,
    #[prost(int32, tag = "6")]
    pub(super) visibility: i32,
}

#[derive(Clone, prost::Message)]
pub(super) struct EnumValueProto {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(int32, required, tag = "2")]
    pub(super) number: i32,
    #[prost(bytes = "vec", tag = "3")]
    pub(super) options: Vec<u8>,
}

#[derive(Clone, prost::Message)]
pub(super) struct ServiceProto {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(message, repeated, tag = "2")]
    pub(super) methods: Vec<MethodProto>,
    #[prost(bytes = "vec", tag = "3")]
    pub(super) options: Vec<u8>,
}

#[derive(Clone, prost::Message)]
pub(super) struct MethodProto {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(string, tag = "2")]
    pub(super) input_type: String,
    #[prost(string, tag = "3")]
    pub(super) output_type: String,
    #[prost(bytes = "vec", tag = "4")]
    pub(super) options: Vec<u8>,
    #[prost(bool, tag = "5")]
    pub(super) client_streaming: bool,
    #[prost(bool, tag = "6")]
    pub(super) server_streaming: bool,
}

impl FileProto {
    pub(super) fn is_proto3(&self) -> bool {
        self.syntax == "proto3"
    }

    /// The names of the private and of the public imports.
    pub(super) fn split_imports(&self) -> (Vec<String>, Vec<String>) {
        let mut is_public = vec![false; self.imports.len()];
        for &index in &self.public_imports {
            if let Some(flag) = is_public.get_mut(index as usize) {
                *flag = true;
            }
        }
        let select = |public| self.imports.iter().zip(&is_public).filter(move |it| *it.1 == public).map(|it| it.0);
        (select(false).cloned().collect(), select(true).cloned().collect())
    }

    pub(super) fn set_imports(&mut self, private: Vec<String>, public: Vec<String>) {
        self.public_imports = (private.len()..private.len() + public.len()).map(|index| index as i32).collect();
        self.imports = [private, public].concat();
    }
}

impl FieldProto {
    /// The index of the declared oneof. That which proto3 makes for an optional field is none.
    pub(super) fn oneof(&self) -> Option<usize> {
        self.oneof_index.filter(|_| !self.proto3_optional).map(|index| index as usize)
    }

    /// The last component of the type's name.
    pub(super) fn short_type_name(&self) -> &str {
        self.type_name.rsplit('.').next().unwrap_or_default()
    }
}

/// The name without underscores, and with a capital where one was. Without `starts_upper`, this is
/// a field's default name in JSON.
pub(super) fn camel_case(name: &str, starts_upper: bool) -> String {
    let (mut result, mut is_upper) = (String::with_capacity(name.len()), starts_upper);
    for character in name.chars() {
        if character != '_' {
            result.push(if is_upper { character.to_ascii_uppercase() } else { character });
        }
        is_upper = character == '_';
    }
    result
}
