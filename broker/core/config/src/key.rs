//! The definition of a configuration key: its name, valid values and default. Definitions are pure
//! data: nothing here reads a file, the environment or a clock.

use super::error::ValueError;

/// A configuration key with its descriptions, as errors, `DescribeConfigs`, `leat config` and
/// docs/reference/configuration.md show them.
#[derive(Clone, Copy, Debug)]
pub struct Key {
    /// Kafka's property name where Kafka has one, `leat.*` otherwise.
    pub name: &'static str,
    /// Type and range.
    pub kind: Kind,
    /// The unit of a numeric value.
    pub unit: Unit,
    /// The value if no source sets one. `None` is Kafka's null: not set, so something else decides.
    pub default: Option<&'static str>,
    /// When a change takes effect.
    pub update: Update,
    /// Whether the key has an effect.
    pub effect: Effect,
    /// What the key does.
    pub doc: &'static str,
    /// The rationale for the default.
    pub why: &'static str,
}

/// When a change of a key takes effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Update {
    /// Read once, at startup.
    Start,
    /// Can also be altered with `IncrementalAlterConfigs`, which takes effect immediately.
    Dynamic,
}

/// Whether a key has an effect in Leat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The key works as documented.
    Acts,
    /// No effect: a Kafka key whose value is validated, stored and described.
    Kept,
    /// Not supported yet, although it protects something in Kafka: any value but the default is
    /// rejected. The key's documentation gives the reason.
    Refused,
}

impl Update {
    /// A short description for the documentation.
    pub fn describe(self) -> &'static str {
        match self {
            Self::Start => "at start",
            Self::Dynamic => "at once",
        }
    }
}

/// The unit of a numeric value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// Not a number, or a plain count.
    None,
    /// Bytes.
    Bytes,
    /// Milliseconds.
    Ms,
    /// Minutes.
    Minutes,
    /// Hours.
    Hours,
    /// Record batches.
    Batches,
}

impl Unit {
    /// The unit's name in the documentation; empty for none.
    pub fn describe(self) -> &'static str {
        match self {
            Self::None => "",
            Self::Bytes => "bytes",
            Self::Ms => "ms",
            Self::Minutes => "minutes",
            Self::Hours => "hours",
            Self::Batches => "batches",
        }
    }
}

/// The type of a value, and its valid range.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Kind {
    /// `true` or `false`.
    Bool,
    /// A 16 bit number in a range, both ends included.
    Short(i64, i64),
    /// A 32 bit number in a range, both ends included.
    Int(i64, i64),
    /// A compression level: a 32 bit number in a range, or -1 for the codec's default.
    Level(i64, i64),
    /// A 64 bit number in a range, both ends included.
    Long(i64, i64),
    /// A real number in a range, both ends included.
    Double(f64, f64),
    /// Any string.
    Text,
    /// One of these values.
    Choice(&'static [&'static str]),
    /// One of these values, in any letter case.
    ChoiceIgnoringCase(&'static [&'static str]),
    /// A comma-separated list.
    List,
    /// A comma-separated list of these values, without duplicates.
    Choices(&'static [&'static str]),
    /// Replicas as PARTITION:BROKER, separated by commas, or `*` for all.
    Replicas,
    /// The name of a Java class; Leat loads none.
    Class,
    /// A string that is never shown.
    Password,
}

/// Int from `min` upwards.
pub const fn int(min: i64) -> Kind {
    Kind::Int(min, i32::MAX as i64)
}

/// Long from `min` upwards.
pub const fn long(min: i64) -> Kind {
    Kind::Long(min, i64::MAX)
}

impl Kind {
    /// The code of this type in a `DescribeConfigs` response (`ConfigType` of KIP-569).
    pub fn code(self) -> i8 {
        match self {
            Self::Bool => 1,
            Self::Text | Self::Choice(_) | Self::ChoiceIgnoringCase(_) => 2,
            Self::Int(..) | Self::Level(..) => 3,
            Self::Short(..) => 4,
            Self::Long(..) => 5,
            Self::Double(..) => 6,
            Self::List | Self::Choices(_) | Self::Replicas => 7,
            Self::Class => 8,
            Self::Password => 9,
        }
    }

    /// Kafka's name for the type.
    pub fn name(self) -> &'static str {
        match self {
            Self::Bool => "boolean",
            Self::Text | Self::Choice(_) | Self::ChoiceIgnoringCase(_) => "string",
            Self::Int(..) | Self::Level(..) => "int",
            Self::Short(..) => "short",
            Self::Long(..) => "long",
            Self::Double(..) => "double",
            Self::List | Self::Choices(_) | Self::Replicas => "list",
            Self::Class => "class",
            Self::Password => "password",
        }
    }

    /// Whether this is a list, to which values can be appended and from which they can be
    /// subtracted.
    pub fn is_list(self) -> bool {
        matches!(self, Self::List | Self::Choices(_) | Self::Replicas)
    }

    /// Describes the valid values as a phrase that ends a sentence: "a whole number from 1 to 9".
    pub fn describe(self) -> String {
        match self {
            Self::Bool => "true or false".into(),
            Self::Short(min, max) => range(min, max, i64::from(i16::MAX)),
            Self::Int(min, max) => range(min, max, i64::from(i32::MAX)),
            Self::Level(min, max) => format!("a whole number from {min} to {max}, or -1"),
            Self::Long(min, max) => range(min, max, i64::MAX),
            Self::Double(min, max) if max == f64::MAX => format!("a number of at least {min}"),
            Self::Double(min, max) => format!("a number from {min} to {max}"),
            Self::Text | Self::Password => "any string".into(),
            Self::Class => "a class name".into(),
            Self::Choice(words) | Self::ChoiceIgnoringCase(words) => format!("one of {}", words.join(", ")),
            Self::List => "a comma-separated list".into(),
            Self::Choices(words) => format!("a comma-separated list of {}", words.join(", ")),
            Self::Replicas => "`*`, or PARTITION:BROKER separated by commas".into(),
        }
    }

    /// The canonical form of `text`, or `None` if it is not a valid value of this kind.
    pub fn parse(self, text: &str) -> Option<String> {
        let text = text.trim();
        match self {
            Self::Bool => ["true", "false"].into_iter().find(|word| word.eq_ignore_ascii_case(text)).map(str::to_owned),
            Self::Short(min, max) | Self::Int(min, max) | Self::Long(min, max) => {
                parse_integer(text, |number| (min..=max).contains(&number))
            }
            Self::Level(min, max) => parse_integer(text, |number| number == -1 || (min..=max).contains(&number)),
            Self::Double(min, max) => text
                .parse::<f64>()
                .ok()
                .filter(|number| (min..=max).contains(number))
                .map(|number| format!("{number:?}").replace('e', "E")),
            Self::Text | Self::Class | Self::Password => Some(text.to_owned()),
            Self::Choice(words) => words.contains(&text).then(|| text.to_owned()),
            Self::ChoiceIgnoringCase(words) => {
                words.iter().find(|word| word.eq_ignore_ascii_case(text)).map(|word| (*word).to_owned())
            }
            Self::List => Some(items(text).collect::<Vec<_>>().join(",")),
            Self::Choices(words) => {
                let chosen: Vec<&str> = items(text).collect();
                let are_all_valid = chosen.iter().all(|item| words.contains(item));
                let are_all_distinct = chosen.iter().enumerate().all(|(at, item)| !chosen[..at].contains(item));
                (are_all_valid && are_all_distinct).then(|| chosen.join(","))
            }
            Self::Replicas => {
                let is_replica = |item: &str| {
                    let numbers = item.split_once(':').map(|(one, two)| (one.parse::<u32>(), two.parse::<u32>()));
                    matches!(numbers, Some((Ok(_), Ok(_))))
                };
                let list = Self::List.parse(text)?;
                (list == "*" || items(&list).all(is_replica)).then_some(list)
            }
        }
    }
}

fn parse_integer(text: &str, allowed: impl Fn(i64) -> bool) -> Option<String> {
    text.parse::<i64>().ok().filter(|number| allowed(*number)).map(|number| number.to_string())
}

/// The trimmed, non-empty items of a list value.
pub fn items(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty())
}

fn range(min: i64, max: i64, type_max: i64) -> String {
    if (min, max) == (i64::MIN, i64::MAX) {
        "a whole number".to_owned()
    } else if max == type_max {
        format!("a whole number of at least {min}")
    } else {
        format!("a whole number from {min} to {max}")
    }
}

impl Key {
    /// The environment variable that sets this key: `LEAT_` plus the name in uppercase, with `_`
    /// for dots and without a leading `leat.`.
    pub fn environment(&self) -> String {
        let name = self.name.strip_prefix("leat.").unwrap_or(self.name);
        let name: String =
            name.chars().map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_uppercase() } else { '_' }).collect();
        format!("LEAT_{name}")
    }

    /// The canonical form of `text` for this key. The error describes the valid values.
    pub fn check(&self, text: &str) -> Result<String, ValueError> {
        let Some(value) = self.kind.parse(text) else {
            return Err(ValueError::Expected(self.kind.describe().into()));
        };
        // Many files leave a key unset by giving it an empty value.
        if self.effect == Effect::Refused && value != self.default.unwrap_or_default() {
            let default = self.default.filter(|default| !default.is_empty()).unwrap_or("not set");
            return Err(ValueError::Unsupported { doc: self.doc, default });
        }
        Ok(value)
    }

    /// The documentation that `DescribeConfigs` returns for this key.
    pub fn documentation(&self) -> String {
        if self.why.is_empty() { self.doc.to_owned() } else { format!("{} Default: {}", self.doc, self.why) }
    }

    /// Whether the key can be altered at runtime.
    pub fn is_dynamic(&self) -> bool {
        self.update == Update::Dynamic && self.effect != Effect::Refused
    }

    /// Whether the value must be hidden.
    pub fn is_sensitive(&self) -> bool {
        self.kind == Kind::Password
    }
}
