//! Prints a linked file in the layout of Confluent's registry.
//!
//! Types have their full names, as Confluent prints them for a descriptor, so that a file has one
//! text in whichever form it arrives. A map is printed as `map<K, V>`, which all compilers accept,
//! unless a message follows its entry: then the entry stays, because it counts in message indexes.

use std::collections::{BTreeMap, BTreeSet};

use super::descriptor::{
    EnumProto, FieldProto, FileProto, LABEL_REPEATED, LABEL_REQUIRED, MessageProto, RangeProto, ServiceProto,
    TYPE_BYTES, TYPE_GROUP, TYPE_STRING, camel_case,
};
use super::linker::Linker;
use super::literal::{block, indent, quote, unescape};
use super::source::{MAP_ENTRY_OPTIONS, group_names};
use super::symbols::check_identifier;
use super::types::SCALARS;
use super::{editions, options, wire};

type Text = Result<String, String>;

pub(super) fn print(linker: &Linker, file: &FileProto) -> Text {
    let printer = Printer { linker, is_proto3: file.is_proto3() };
    let mut head = match editions::name(file.edition) {
        Some(edition) => format!("edition = \"{edition}\";\n"),
        None => format!("syntax = \"{}\";\n", if file.is_proto3() { "proto3" } else { "proto2" }),
    };
    let mut name = String::new();
    if !file.package.is_empty() {
        head += &format!("package {};\n", file.package);
        name = format!(".{}", file.package);
    }
    let (private, public) = file.split_imports();
    let private = private.iter().map(|import| format!("import {};\n", quote(import.as_bytes())));
    let public = public.iter().map(|import| format!("import public {};\n", quote(import.as_bytes())));
    let scope = &mut Scope::new(name, &file.messages, &[], &file.extensions);
    let sections = [
        head,
        private.chain(public).collect(),
        printer.option_statements("File", &file.options)?,
        printer.types(scope, &file.enums)?,
        printer.extends(scope, &file.extensions)?,
        file.services.iter().map(|service| printer.service(service)).collect::<Text>()?,
    ];
    Ok(sections.into_iter().filter(|section| !section.is_empty()).collect::<Vec<_>>().join("\n"))
}

/// The names of the entries that `map<K, V>` would imply for these fields. `scope` is the full name
/// of their message, with a leading dot.
pub(super) fn implied_entries(scope: &str, messages: &[MessageProto], fields: &[FieldProto]) -> BTreeSet<String> {
    let is_plain = |field: &FieldProto, name: &str| {
        let has_extras = field.proto3_optional || field.default_value.is_some() || !field.options.is_empty();
        field.name == name && field.json_name == name && field.type_code != TYPE_GROUP && !has_extras
    };
    let is_entry = |it: &&MessageProto| {
        it.options == MAP_ENTRY_OPTIONS
            && matches!(&it.fields[..], [key, value] if is_plain(key, "key") && is_plain(value, "value"))
            && it.messages.len() + it.enums.len() + it.extensions.len() == 0
    };
    let entries: BTreeSet<&str> = messages.iter().filter(is_entry).map(|it| it.name.as_str()).collect();
    let maps = fields.iter().filter(|field| entries.contains(field.short_type_name()) && is_map_field(scope, field));
    maps.map(|field| field.short_type_name().to_owned()).collect()
}

fn is_map_field(scope: &str, field: &FieldProto) -> bool {
    field.label == LABEL_REPEATED && field.type_name == format!("{scope}.{}Entry", camel_case(&field.name, true))
}

/// The messages directly in a file or a message.
struct Scope<'a> {
    /// The full name, with a leading dot.
    name: String,
    /// Those that are printed as messages.
    declared: Vec<&'a MessageProto>,
    /// The groups and map entries, by name, until their fields are printed.
    implied: BTreeMap<&'a str, &'a MessageProto>,
}

impl<'a> Scope<'a> {
    fn new(name: String, messages: &'a [MessageProto], fields: &[FieldProto], extensions: &[FieldProto]) -> Scope<'a> {
        let (entries, groups) = (implied_entries(&name, messages, fields), group_names(&[fields, extensions]));
        let (mut declared, mut implied) = (Vec::new(), BTreeMap::new());
        for message in messages.iter().rev() {
            if groups.contains(message.name.as_str()) || (declared.is_empty() && entries.contains(&message.name)) {
                implied.insert(message.name.as_str(), message);
            } else {
                declared.push(message);
            }
        }
        declared.reverse();
        Scope { name, declared, implied }
    }
}

struct Printer<'a> {
    linker: &'a Linker,
    is_proto3: bool,
}

impl Printer<'_> {
    fn types(&self, scope: &Scope<'_>, enums: &[EnumProto]) -> Text {
        let mut text = String::new();
        for message in &scope.declared {
            text += &editions::visibility_prefix(message.visibility);
            text += &format!("message {} {}", message.name, self.message_body(&scope.name, message)?);
        }
        for enumeration in enums {
            text += &editions::visibility_prefix(enumeration.visibility);
            text += &self.enumeration(enumeration)?;
        }
        Ok(text)
    }

    fn message_body(&self, parent: &str, message: &MessageProto) -> Text {
        let name = format!("{parent}.{}", message.name);
        let scope = &mut Scope::new(name, &message.messages, &message.fields, &message.extensions);
        let (mut fields, mut members) = (String::new(), vec![String::new(); message.oneofs.len()]);
        for field in &message.fields {
            *field.oneof().and_then(|index| members.get_mut(index)).unwrap_or(&mut fields) +=
                &self.field(scope, field)?;
        }
        let mut oneofs = String::new();
        for (oneof, members) in message.oneofs.iter().zip(members).filter(|it| !it.1.is_empty()) {
            oneofs +=
                &format!("oneof {} {}", oneof.name, body(&[self.option_statements("Oneof", &oneof.options)?, members]));
        }
        let mut ranges = String::new();
        for it in &message.extension_ranges {
            ranges += &format!(
                "extensions {}{};\n",
                range(it, true),
                brackets(&self.options("ExtensionRange", &it.options)?)
            );
        }
        Ok(body(&[
            self.reserved(&message.reserved_ranges, &message.reserved_names, true),
            self.option_statements("Message", &message.options)?,
            fields,
            oneofs,
            ranges,
            self.extends(scope, &message.extensions)?,
            self.types(scope, &message.enums)?,
        ]))
    }

    fn field(&self, scope: &mut Scope<'_>, field: &FieldProto) -> Text {
        let label = match field.label {
            LABEL_REPEATED => "repeated ",
            LABEL_REQUIRED => "required ",
            _ if field.oneof().is_some() || (self.is_proto3 && !field.proto3_optional) => "",
            _ if self.linker.has_edition() => "",
            _ => "optional ",
        };
        let mut options = self.options("Field", &field.options)?;
        options.extend(field.default_value.as_ref().map(|default| match field.type_code {
            TYPE_STRING => format!("default = {}", quote(default.as_bytes())),
            TYPE_BYTES => format!("default = {}", quote(&unescape(default).unwrap_or_default())),
            _ => format!("default = {default}"),
        }));
        if field.json_name != camel_case(&field.name, false) {
            options.push(format!("json_name = {}", quote(field.json_name.as_bytes())));
        }
        let (name, tail) = (&field.name, format!("= {}{}", field.number, brackets(&options)));
        if field.type_code == TYPE_GROUP {
            let group = scope.implied.remove(field.short_type_name());
            let group = group.filter(|group| field.type_name == format!("{}.{}", scope.name, group.name));
            let group = group.ok_or_else(|| format!("group {name} has no message of its own"))?;
            return Ok(format!("{label}group {} {tail} {}", group.name, self.message_body(&scope.name, group)?));
        }
        if field.extendee.is_empty()
            && is_map_field(&scope.name, field)
            && let Some([key, value]) = scope.implied.remove(field.short_type_name()).map(|entry| &entry.fields[..])
        {
            return Ok(format!("map<{}, {}> {name} {tail};\n", type_name(key), type_name(value)));
        }
        Ok(format!("{label}{} {name} {tail};\n", type_name(field)))
    }

    fn extends(&self, scope: &mut Scope<'_>, extensions: &[FieldProto]) -> Text {
        let mut text = String::new();
        for fields in extensions.chunk_by(|a, b| a.extendee == b.extendee) {
            let lines = fields.iter().map(|field| self.field(scope, field)).collect::<Text>()?;
            text += &format!("extend {} {}", fields[0].extendee, body(&[lines]));
        }
        Ok(text)
    }

    fn enumeration(&self, enumeration: &EnumProto) -> Text {
        let mut lines = self.reserved(&enumeration.reserved_ranges, &enumeration.reserved_names, false);
        lines += &self.option_statements("Enum", &enumeration.options)?;
        for value in &enumeration.values {
            let options = brackets(&self.options("EnumValue", &value.options)?);
            lines += &format!("{} = {}{options};\n", value.name, value.number);
        }
        Ok(format!("enum {} {}", enumeration.name, body(&[lines])))
    }

    fn service(&self, service: &ServiceProto) -> Text {
        let stream = |is_streaming| if is_streaming { "stream " } else { "" };
        let mut methods = String::new();
        for method in &service.methods {
            let input = format!("{}{}", stream(method.client_streaming), method.input_type);
            let output = format!("{}{}", stream(method.server_streaming), method.output_type);
            let options = match self.option_statements("Method", &method.options)? {
                statements if statements.is_empty() => statements,
                statements => format!(" {{\n{}}}", indent(&statements)),
            };
            methods += &format!("rpc {} ({input}) returns ({output}){options};\n", method.name);
        }
        Ok(format!(
            "service {} {}",
            service.name,
            body(&[self.option_statements("Service", &service.options)?, methods])
        ))
    }

    fn reserved(&self, ranges: &[RangeProto], names: &[String], is_in_message: bool) -> String {
        let is_bare = |name: &str| self.linker.has_edition() && check_identifier(name).is_ok();
        let names = names.iter().map(|name| if is_bare(name) { name.clone() } else { quote(name.as_bytes()) });
        let items = ranges.iter().map(|it| range(it, is_in_message)).chain(names);
        items.map(|item| format!("reserved {item};\n")).collect::<Vec<_>>().concat()
    }

    fn options(&self, element: &str, encoded: &[u8]) -> Result<Vec<String>, String> {
        let listed = options::list(self.linker, element, encoded)?;
        Ok(listed.iter().map(|(name, value)| format!("{name} = {}", value.print())).collect())
    }

    fn option_statements(&self, element: &str, encoded: &[u8]) -> Text {
        Ok(self.options(element, encoded)?.iter().flat_map(|option| ["option ", option, ";\n"]).collect())
    }
}

/// The sections in braces, with an empty line between them.
fn body(sections: &[String]) -> String {
    let sections = sections.iter().filter(|section| !section.is_empty());
    format!("{{{}}}\n", sections.map(|section| format!("\n{}", indent(section))).collect::<Vec<_>>().concat())
}

fn brackets(options: &[String]) -> String {
    match options {
        [] => String::new(),
        [option] => format!(" [{option}]"),
        _ => format!(" {}", block('[', options, ']')),
    }
}

fn type_name(field: &FieldProto) -> &str {
    SCALARS.iter().find(|scalar| scalar.0 == field.type_code).map_or(&field.type_name, |scalar| scalar.2)
}

fn range(range: &RangeProto, is_in_message: bool) -> String {
    let (start, max) = (range.start, if is_in_message { wire::NUMBER_MAX.cast_signed() } else { i32::MAX });
    match range.end.saturating_sub(is_in_message.into()) {
        last if last == start => start.to_string(),
        last if last >= max => format!("{start} to max"),
        last => format!("{start} to {last}"),
    }
}
