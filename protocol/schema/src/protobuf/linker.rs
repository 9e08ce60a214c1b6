//! Resolves the names in files, checks their definitions, and builds their [`Types`].
//!
//! prost-reflect's pool does not do this, because it rejects files that Confluent's registry
//! accepts (options without their import, fields that differ only in case or underscores), misses
//! chains of public imports, and takes quadratic time for some files.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};

use super::descriptor::{
    EnumProto, FieldProto, FileProto, LABEL_OPTIONAL, LABEL_REPEATED, LABEL_REQUIRED, MessageProto, TYPE_ENUM,
    TYPE_GROUP, TYPE_MESSAGE, camel_case,
};
use super::features::Features;
use super::literal::{Literal, unescape};
use super::symbols::{Definition, ROOT, Symbols, check_identifier};
use super::types::{Enum, Field, Kind, Label, Message, SCALARS, Types};
use super::{builtin, options, wire};

/// The top-level types of a file.
#[derive(Debug, Clone, Default)]
pub(super) struct TopLevel {
    pub(super) messages: Vec<usize>,
    pub(super) enums: Vec<usize>,
}

/// The definitions of the files that have been added.
#[derive(Debug, Clone, Default)]
pub(super) struct Linker {
    pub(super) types: Types,
    pub(super) files: BTreeMap<String, TopLevel>,
    symbols: Symbols,
    /// Each has its full name as its name.
    extensions: Vec<Field>,
    /// By the full name of the extended message, and the field number.
    extensions_by_number: BTreeMap<(String, u32), usize>,
    current: CurrentFile,
}

#[derive(Debug, Clone, Default)]
struct CurrentFile {
    number: usize,
    package_len: usize,
    is_proto3: bool,
    has_edition: bool,
    missing_import: Option<String>,
}

impl Linker {
    /// A linker that knows the standard options and Confluent's, which need no import.
    pub(super) fn new() -> Result<Linker, String> {
        static BASE: LazyLock<Result<Linker, String>> = LazyLock::new(|| {
            let mut linker = Linker::default();
            linker.add_builtin("confluent/meta.proto").map(|()| linker)
        });
        BASE.clone()
    }

    fn add_builtin(&mut self, name: &str) -> Result<(), String> {
        if !self.files.contains_key(name)
            && let Some(mut file) = builtin::file(name)
        {
            self.add_import(name, &mut file)?;
        }
        Ok(())
    }

    pub(super) fn add_import(&mut self, name: &str, file: &mut FileProto) -> Result<(), String> {
        let top_level = self.add(file)?;
        self.files.insert(name.to_owned(), top_level);
        Ok(())
    }

    /// Adds a file, and qualifies its names and encodes its options in place. As in Confluent's
    /// registry, an import without a reference is an error only if one of its types is used.
    pub(super) fn add(&mut self, file: &mut FileProto) -> Result<TopLevel, String> {
        file.imports.iter().try_for_each(|name| self.add_builtin(name))?;
        self.current = CurrentFile {
            number: self.current.number + 1,
            package_len: if file.package.is_empty() { 0 } else { file.package.len() + 1 },
            is_proto3: file.is_proto3(),
            has_edition: file.edition != 0,
            missing_import: file.imports.iter().find(|name| !self.files.contains_key(*name)).cloned(),
        };
        let mut scope = ROOT;
        for part in file.package.split('.').filter(|_| !file.package.is_empty()) {
            scope = self.symbols.enter(scope, part)?;
        }
        // Fields can name later types, and options can have any of those types.
        let top_level = self.declare(scope, &file.messages, &file.enums)?;
        self.define(scope, &mut file.messages, &mut file.extensions)?;
        self.apply_options(scope, &mut file.messages, &mut file.enums, &mut file.extensions)?;
        options::interpret(self, scope, "File", &mut file.options)?;
        if self.has_edition() {
            let features = Features::DEFAULT.with_options(&options::list(self, "File", &file.options)?)?;
            self.apply_features(scope, &mut file.messages, features)?;
        }
        for service in &mut file.services {
            check_identifier(&service.name)?;
            options::interpret(self, scope, "Service", &mut service.options)?;
            for method in &mut service.methods {
                check_identifier(&method.name)?;
                self.qualify(scope, &mut method.input_type)?;
                self.qualify(scope, &mut method.output_type)?;
                options::interpret(self, scope, "Method", &mut method.options)?;
            }
        }
        Ok(top_level)
    }

    /// Whether the file that was added last has an edition.
    pub(super) fn has_edition(&self) -> bool {
        self.current.has_edition
    }

    pub(super) fn extension_numbered(&self, extendee: &Message, number: u32) -> Option<&Field> {
        self.extensions_by_number.get(&(extendee.full_name.clone(), number)).map(|&index| &self.extensions[index])
    }

    pub(super) fn extension_named(&self, scope: usize, extendee: &Message, name: &str) -> Option<&Field> {
        let Definition::Extension(index) = self.symbols.resolve(scope, name, true)? else { return None };
        let field = &self.extensions[index];
        self.extension_numbered(extendee, field.number).filter(|found| found.name == field.name)
    }

    fn declare(&mut self, scope: usize, messages: &[MessageProto], enums: &[EnumProto]) -> Result<TopLevel, String> {
        let mut declared = TopLevel::default();
        for proto in messages {
            let index = self.types.messages.len();
            let symbol = self.symbols.define(scope, &proto.name, Definition::Message(index), self.current.number)?;
            self.types.messages.push(Arc::default());
            let nested = self.declare(symbol, &proto.messages, &proto.enums)?.messages;
            let full_name = self.symbols.full_name(symbol).to_owned();
            let local_name = full_name[self.current.package_len..].to_owned();
            self.types.messages_by_name.insert(full_name.clone(), index);
            self.types.messages[index] = Arc::new(Message { full_name, local_name, nested, ..Message::default() });
            declared.messages.push(index);
        }
        for proto in enums {
            let index = self.types.enums.len();
            let symbol = self.symbols.define(scope, &proto.name, Definition::Enum(index), self.current.number)?;
            self.types.enums.push(Arc::new(build_enum(self.symbols.full_name(symbol), proto)?));
            declared.enums.push(index);
        }
        Ok(declared)
    }

    /// The symbol and the index of a declared message.
    fn declared(&mut self, scope: usize, name: &str) -> Result<(usize, usize), String> {
        let symbol = self.symbols.enter(scope, name)?;
        match self.symbols.definition(symbol) {
            Some(Definition::Message(index)) => Ok((symbol, index)),
            _ => Err(format!("{} is defined twice", self.symbols.full_name(symbol))),
        }
    }

    fn define(
        &mut self,
        scope: usize,
        messages: &mut [MessageProto],
        extensions: &mut [FieldProto],
    ) -> Result<(), String> {
        for proto in messages {
            let (symbol, index) = self.declared(scope, &proto.name)?;
            let mut message = self.types.message(index).clone();
            self.add_fields(symbol, proto, &mut message)
                .map_err(|it| format!("message {}: {it}", message.full_name))?;
            message.well_known = builtin::classify(&self.types, &message);
            self.types.messages[index] = Arc::new(message);
            self.define(symbol, &mut proto.messages, &mut proto.extensions)?;
        }
        for proto in extensions {
            let index = self.extensions.len();
            let symbol = self.symbols.define(scope, &proto.name, Definition::Extension(index), self.current.number)?;
            let name = self.symbols.full_name(symbol).to_owned();
            let extendee = self.qualify(scope, &mut proto.extendee).map_err(|it| format!("extension {name}: {it}"))?;
            let field = self.build_field(scope, proto).map_err(|it| format!("extension {name}: {it}"))?;
            self.extensions_by_number.insert((self.types.name_of(extendee).to_owned(), field.number), index);
            self.extensions.push(Field { name, ..field });
        }
        Ok(())
    }

    fn add_fields(&self, scope: usize, proto: &mut MessageProto, message: &mut Message) -> Result<(), String> {
        for (index, proto) in proto.fields.iter_mut().enumerate() {
            let field = self.build_field(scope, proto).map_err(|it| format!("field {:.80}: {it}", proto.name))?;
            if let Some(other) = message.fields_by_number.insert(field.number, index) {
                let (other, name, number) = (&message.fields[other].name, &field.name, field.number);
                return Err(format!("the fields {other} and {name} both have the number {number}"));
            }
            if message.fields_by_name.insert(field.name.clone(), index).is_some() {
                return Err(format!("two fields have the name {}", field.name));
            }
            message.required_count += usize::from(field.label == Label::Required);
            message.fields.push(field);
        }
        for (index, field) in proto.fields.iter().enumerate() {
            message.fields_by_name.entry(field.json_name.clone()).or_insert(index);
        }
        // Declared oneofs precede those that proto3 makes for optional fields.
        let declared: BTreeSet<usize> = message.fields.iter().filter_map(|field| field.oneof).collect();
        for (position, index) in declared.into_iter().enumerate() {
            let oneof = proto.oneofs.get(index).filter(|_| position == index).ok_or("a oneof is missing or empty")?;
            check_identifier(&oneof.name)?;
            message.oneofs.push(oneof.name.clone());
        }
        Ok(())
    }

    /// Resolves the name of a type, and replaces it with the full name.
    fn qualify(&self, scope: usize, name: &mut String) -> Result<Kind, String> {
        let kind = match (self.symbols.resolve(scope, name, false), &self.current.missing_import) {
            (Some(Definition::Message(index)), _) => Kind::Message(index),
            (Some(Definition::Enum(index)), _) => Kind::Enum(index),
            (_, Some(import)) => {
                return Err(format!(
                    "the type {name:.200} is not defined, and the import \"{import:.200}\" has no reference: \
                     register that file, and add a reference with that name"
                ));
            }
            (_, None) => return Err(format!("the type {name:.200} is not defined: define it, or import its file")),
        };
        *name = format!(".{}", self.types.name_of(kind));
        Ok(kind)
    }

    fn build_field(&self, scope: usize, proto: &mut FieldProto) -> Result<Field, String> {
        check_identifier(&proto.name)?;
        let number = proto.number.cast_unsigned();
        if !(1..=wire::NUMBER_MAX).contains(&number) || (19_000..20_000).contains(&number) {
            return Err(format!("its number must be from 1 to {}, and not from 19000 to 19999", wire::NUMBER_MAX));
        }
        let kind = match SCALARS.iter().find(|scalar| scalar.0 == proto.type_code) {
            Some(scalar) if proto.type_name.is_empty() => scalar.1,
            _ => {
                let (type_code, kind) = match self.qualify(scope, &mut proto.type_name)? {
                    Kind::Message(index) if proto.type_code == TYPE_GROUP => (TYPE_GROUP, Kind::Group(index)),
                    kind @ Kind::Message(_) => (TYPE_MESSAGE, kind),
                    kind => (TYPE_ENUM, kind),
                };
                proto.type_code = type_code;
                kind
            }
        };
        let label = match proto.label {
            LABEL_REPEATED => Label::Repeated,
            LABEL_REQUIRED => Label::Required,
            _ if proto.oneof().is_some() || (self.current.is_proto3 && !proto.proto3_optional) => Label::None,
            _ => Label::Optional,
        };
        if proto.oneof().is_some() && label != Label::None {
            return Err("a member of a oneof cannot have a label".to_owned());
        }
        if proto.label == 0 {
            proto.label = LABEL_OPTIONAL;
        }
        if proto.json_name.is_empty() {
            proto.json_name = camel_case(&proto.name, false);
        }
        let mut field = Field {
            name: proto.name.clone(),
            number,
            kind,
            label,
            oneof: proto.oneof(),
            is_packed: self.current.is_proto3 && label == Label::Repeated && kind.is_packable(),
            precision: None,
            scale: None,
            declares_default: proto.default_value.is_some(),
            parameters: Vec::new(),
            default_bits: 0,
            default_bytes: Vec::new(),
        };
        self.set_default(&mut field, &mut proto.default_value)?;
        Ok(field)
    }

    /// Also replaces a number with its shortest form, because compilers print it differently.
    fn set_default(&self, field: &mut Field, declared: &mut Option<String>) -> Result<(), String> {
        let Some(text) = declared else {
            if let Kind::Enum(index) = field.kind {
                field.default_bits = i64::from(self.types.enumeration(index).default).cast_unsigned();
            }
            return Ok(());
        };
        let literal = match field.kind {
            Kind::String => Some(Literal::String(text.clone().into_bytes())),
            Kind::Bytes => unescape(text).map(Literal::String),
            _ => Some(Literal::Token(text.clone())),
        };
        let (bits, bytes) = (literal.as_ref().and_then(|literal| literal.encode(&self.types, field.kind)))
            .ok_or_else(|| format!("the default {text:.80} is not a value of {}", self.types.name_of(field.kind)))?;
        (field.default_bits, field.default_bytes) = (bits, bytes.to_vec());
        if let Literal::Token(token) = Literal::decode(&self.types, field.kind, field.default_value()) {
            *text = token;
        }
        Ok(())
    }

    fn apply_features(&mut self, scope: usize, messages: &mut [MessageProto], of_file: Features) -> Result<(), String> {
        for proto in messages {
            let (symbol, index) = self.declared(scope, &proto.name)?;
            let mut message = self.types.message(index).clone();
            for (field, proto) in message.fields.iter_mut().zip(&mut proto.fields) {
                if message.is_map_entry {
                    // protoc copies the features of a map to its key and value, which text cannot express.
                    proto.options.clear();
                    field.label = Label::None;
                } else if self.types.map_entry(field).is_none() {
                    of_file.with_options(&options::list(self, "Field", &proto.options)?)?.apply(field);
                }
            }
            message.required_count = message.fields.iter().filter(|it| it.label == Label::Required).count();
            self.types.messages[index] = Arc::new(message);
            self.apply_features(symbol, &mut proto.messages, of_file)?;
        }
        Ok(())
    }

    /// Encodes all options in a scope, and applies those that affect payloads.
    fn apply_options(
        &mut self,
        scope: usize,
        messages: &mut [MessageProto],
        enums: &mut [EnumProto],
        extensions: &mut [FieldProto],
    ) -> Result<(), String> {
        for proto in messages {
            let (symbol, index) = self.declared(scope, &proto.name)?;
            for (position, field) in proto.fields.iter_mut().enumerate() {
                options::interpret(self, symbol, "Field", &mut field.options)?;
                for (name, value) in options::list(self, "Field", &field.options)? {
                    apply_field_option(
                        &mut Arc::make_mut(&mut self.types.messages[index]).fields[position],
                        &name,
                        &value,
                    );
                }
            }
            for oneof in &mut proto.oneofs {
                options::interpret(self, symbol, "Oneof", &mut oneof.options)?;
            }
            for range in &mut proto.extension_ranges {
                options::interpret(self, symbol, "ExtensionRange", &mut range.options)?;
            }
            options::interpret(self, symbol, "Message", &mut proto.options)?;
            let listed = options::list(self, "Message", &proto.options)?;
            if listed.iter().any(|(name, value)| name == "map_entry" && value.as_str() == Some("true")) {
                mark_as_map_entry(Arc::make_mut(&mut self.types.messages[index]))?;
            }
            self.apply_options(symbol, &mut proto.messages, &mut proto.enums, &mut proto.extensions)?;
        }
        for proto in enums {
            options::interpret(self, scope, "Enum", &mut proto.options)?;
            for value in &mut proto.values {
                options::interpret(self, scope, "EnumValue", &mut value.options)?;
            }
        }
        extensions.iter_mut().try_for_each(|field| options::interpret(self, scope, "Field", &mut field.options))
    }
}

fn build_enum(full_name: &str, proto: &EnumProto) -> Result<Enum, String> {
    let first = proto.values.first().ok_or_else(|| format!("enum {full_name} has no values"))?;
    let mut built = Enum { full_name: full_name.to_owned(), default: first.number, ..Enum::default() };
    for value in &proto.values {
        check_identifier(&value.name)?;
        built.names.entry(value.number).or_insert_with(|| value.name.clone());
        if built.numbers.insert(value.name.clone(), value.number).is_some() {
            return Err(format!("enum {full_name} has two values with the name {}", value.name));
        }
    }
    Ok(built)
}

fn apply_field_option(field: &mut Field, name: &str, value: &Literal) {
    match (name, value.get("params")) {
        ("packed", _) if field.label == Label::Repeated && field.kind.is_packable() => {
            field.is_packed = value.as_str() == Some("true");
        }
        ("(confluent.field_meta)", Some(Literal::List(parameters))) => {
            let text = |entry: &Literal, name: &str| Some(entry.get(name)?.as_str()?.to_owned());
            let pair = |entry: &Literal| Some((text(entry, "key")?, text(entry, "value").unwrap_or_default()));
            field.parameters = parameters.iter().filter_map(pair).collect();
            let number = |key: &str| field.parameter(key)?.parse::<u32>().ok();
            (field.precision, field.scale) = (number("precision"), number("scale"));
        }
        _ => {}
    }
}

fn mark_as_map_entry(message: &mut Message) -> Result<(), String> {
    let is_single = |field: &Field| matches!(field.label, Label::None | Label::Optional) && field.oneof.is_none();
    message.is_map_entry = matches!(&message.fields[..], [key, value]
        if (key.number, value.number) == (1, 2) && key.kind.is_map_key() && is_single(key) && is_single(value));
    message.is_map_entry.then_some(()).ok_or_else(|| {
        format!("map entry {} must have two fields: an integer, bool or string as 1, then any as 2", message.full_name)
    })
}
