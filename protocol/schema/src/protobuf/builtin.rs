//! The files that a schema can import without a reference, and the types with a special meaning.

use prost::Message as _;
use protox::file::{FileResolver as _, GoogleFileResolver};

use super::descriptor::FileProto;
use super::source;
use super::types::{Label, Message, Types, WellKnown};

/// The files that protox does not have. A file's directory is its package.
const FILES: [(&str, &str); 20] = [
    (
        "confluent/meta.proto",
        r#"import "google/protobuf/descriptor.proto";
        message Meta { string doc = 1; map<string, string> params = 2; repeated string tags = 3;
            repeated Rule rules = 4; }
        message Rule { string name = 1; string doc = 2; string expr = 3; string sql = 4; }
        extend google.protobuf.FileOptions { Meta file_meta = 1088; }
        extend google.protobuf.MessageOptions { Meta message_meta = 1088; }
        extend google.protobuf.FieldOptions { Meta field_meta = 1088; }
        extend google.protobuf.EnumOptions { Meta enum_meta = 1088; }
        extend google.protobuf.EnumValueOptions { Meta enum_value_meta = 1088; }"#,
    ),
    ("confluent/type/decimal.proto", DECIMAL),
    ("confluent/type/variant.proto", "message Variant { bytes metadata = 1; bytes value = 2; }"),
    (
        "google/type/calendar_period.proto",
        "enum CalendarPeriod { CALENDAR_PERIOD_UNSPECIFIED = 0; DAY = 1; WEEK = 2; FORTNIGHT = 3; MONTH = 4;
            QUARTER = 5; HALF = 6; YEAR = 7; }",
    ),
    (
        "google/type/color.proto",
        r#"import "google/protobuf/wrappers.proto";
        message Color { float red = 1; float green = 2; float blue = 3; google.protobuf.FloatValue alpha = 4; }"#,
    ),
    ("google/type/date.proto", "message Date { int32 year = 1; int32 month = 2; int32 day = 3; }"),
    (
        "google/type/datetime.proto",
        r#"import "google/protobuf/duration.proto";
        message DateTime { int32 year = 1; int32 month = 2; int32 day = 3; int32 hours = 4; int32 minutes = 5;
            int32 seconds = 6; int32 nanos = 7;
            oneof time_offset { google.protobuf.Duration utc_offset = 8; TimeZone time_zone = 9; } }
        message TimeZone { string id = 1; string version = 2; }"#,
    ),
    (
        "google/type/dayofweek.proto",
        "enum DayOfWeek { DAY_OF_WEEK_UNSPECIFIED = 0; MONDAY = 1; TUESDAY = 2; WEDNESDAY = 3; THURSDAY = 4;
            FRIDAY = 5; SATURDAY = 6; SUNDAY = 7; }",
    ),
    ("google/type/decimal.proto", "message Decimal { string value = 1; }"),
    (
        "google/type/expr.proto",
        "message Expr { string expression = 1; string title = 2; string description = 3; string location = 4; }",
    ),
    ("google/type/fraction.proto", "message Fraction { int64 numerator = 1; int64 denominator = 2; }"),
    (
        "google/type/interval.proto",
        r#"import "google/protobuf/timestamp.proto";
        message Interval { google.protobuf.Timestamp start_time = 1; google.protobuf.Timestamp end_time = 2; }"#,
    ),
    ("google/type/latlng.proto", "message LatLng { double latitude = 1; double longitude = 2; }"),
    ("google/type/localized_text.proto", "message LocalizedText { string text = 1; string language_code = 2; }"),
    ("google/type/money.proto", "message Money { string currency_code = 1; int64 units = 2; int32 nanos = 3; }"),
    (
        "google/type/month.proto",
        "enum Month { MONTH_UNSPECIFIED = 0; JANUARY = 1; FEBRUARY = 2; MARCH = 3; APRIL = 4; MAY = 5; JUNE = 6;
            JULY = 7; AUGUST = 8; SEPTEMBER = 9; OCTOBER = 10; NOVEMBER = 11; DECEMBER = 12; }",
    ),
    (
        "google/type/phone_number.proto",
        "message PhoneNumber { message ShortCode { string region_code = 1; string number = 2; }
            oneof kind { string e164_number = 1; ShortCode short_code = 2; } string extension = 3; }",
    ),
    (
        "google/type/postal_address.proto",
        "message PostalAddress { int32 revision = 1; string region_code = 2; string language_code = 3;
            string postal_code = 4; string sorting_code = 5; string administrative_area = 6; string locality = 7;
            string sublocality = 8; repeated string address_lines = 9; repeated string recipients = 10;
            string organization = 11; }",
    ),
    ("google/type/quaternion.proto", "message Quaternion { double x = 1; double y = 2; double z = 3; double w = 4; }"),
    (
        "google/type/timeofday.proto",
        "message TimeOfDay { int32 hours = 1; int32 minutes = 2; int32 seconds = 3; int32 nanos = 4; }",
    ),
];

const DECIMAL: &str = "message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }";

/// Replaces the draft that protox has, whose numbers differ from those of the released editions.
const FEATURE_SET: &str = "message FeatureSet {
    optional FieldPresence field_presence = 1; enum FieldPresence { EXPLICIT = 1; IMPLICIT = 2; LEGACY_REQUIRED = 3; }
    optional EnumType enum_type = 2; enum EnumType { OPEN = 1; CLOSED = 2; }
    optional RepeatedFieldEncoding repeated_field_encoding = 3; enum RepeatedFieldEncoding { PACKED = 1; EXPANDED = 2; }
    optional Utf8Validation utf8_validation = 4; enum Utf8Validation { VERIFY = 2; NONE = 3; }
    optional MessageEncoding message_encoding = 5; enum MessageEncoding { LENGTH_PREFIXED = 1; DELIMITED = 2; }
    optional JsonFormat json_format = 6; enum JsonFormat { ALLOW = 1; LEGACY_BEST_EFFORT = 2; }
    optional EnforceNamingStyle enforce_naming_style = 7; enum EnforceNamingStyle { STYLE2024 = 1; STYLE_LEGACY = 2; }
    optional DefaultSymbolVisibility default_symbol_visibility = 8;
    enum DefaultSymbolVisibility { EXPORT_ALL = 1; EXPORT_TOP_LEVEL = 2; LOCAL_ALL = 3; STRICT = 4; } }";

/// The built-in file with this name.
pub(super) fn file(name: &str) -> Option<FileProto> {
    // Confluent's Python client has the decimal in a directory that differs from its package.
    let name = if name == "confluent/types/decimal.proto" { "confluent/type/decimal.proto" } else { name };
    let Some((_, body)) = FILES.iter().find(|file| file.0 == name) else {
        let file = GoogleFileResolver::new().open_file(name).ok()?;
        let mut file = FileProto::decode(&file.file_descriptor_proto().encode_to_vec()[..]).ok()?;
        if let Some(features) = file.messages.iter_mut().find(|it| it.name == "FeatureSet") {
            *features = source::parse(FEATURE_SET).ok()?.messages.pop()?;
        }
        return Some(file);
    };
    let package = name.rsplit_once('/')?.0.replace('/', ".");
    source::parse(&format!("syntax = \"proto3\"; package {package}; {body}")).ok()
}

/// The special meaning of a message. A schema can define a type of any name, so the fields are
/// compared too, and code that handles such a type can rely on them.
pub(super) fn classify(types: &Types, message: &Message) -> Option<WellKnown> {
    let (meaning, expected) = match message.full_name.as_str() {
        "confluent.type.Decimal" => (WellKnown::Decimal, "bytes uint32 int32"),
        "google.type.Date" => (WellKnown::Date, "int32 int32 int32"),
        "google.type.TimeOfDay" => (WellKnown::TimeOfDay, "int32 int32 int32 int32"),
        name => match name.strip_prefix("google.protobuf.")? {
            "Any" => (WellKnown::Any, "string bytes"),
            "Duration" => (WellKnown::Duration, "int64 int32"),
            "Timestamp" => (WellKnown::Timestamp, "int64 int32"),
            "FieldMask" => (WellKnown::FieldMask, "string[]"),
            "Struct" => (WellKnown::JsonContainer, "Struct.FieldsEntry[]"),
            "ListValue" => (WellKnown::JsonContainer, "Value[]"),
            "Value" => (WellKnown::JsonValue, "NullValue double string bool Struct ListValue"),
            "BoolValue" => (WellKnown::Wrapper, "bool"),
            "BytesValue" => (WellKnown::Wrapper, "bytes"),
            "DoubleValue" => (WellKnown::Wrapper, "double"),
            "FloatValue" => (WellKnown::Wrapper, "float"),
            "Int32Value" => (WellKnown::Wrapper, "int32"),
            "Int64Value" => (WellKnown::Wrapper, "int64"),
            "StringValue" => (WellKnown::Wrapper, "string"),
            "UInt32Value" => (WellKnown::Wrapper, "uint32"),
            "UInt64Value" => (WellKnown::Wrapper, "uint64"),
            _ => return None,
        },
    };
    let mut actual = Vec::new();
    for (field, number) in message.fields.iter().zip(1..) {
        let name = types.name_of(field.kind).trim_start_matches("google.protobuf.");
        let suffix = if field.label == Label::Repeated { "[]" } else { "" };
        let is_plain = field.number == number && matches!(field.label, Label::None | Label::Repeated);
        actual.push(is_plain.then(|| format!("{name}{suffix}"))?);
    }
    (actual.join(" ") == expected).then_some(meaning)
}

#[cfg(test)]
#[test]
fn every_built_in_file_can_be_imported() {
    for (name, _) in FILES {
        let schema = super::Schema::parse(&format!("import public \"{name}\";"), &[]).unwrap();
        assert!(schema.record_name().is_some_and(|it| it.starts_with(&name[..6])), "{name}");
    }
}
