//! The types that files declare for their columns. Such a type is never guessed from the values. It
//! changes only if the user overrules it, or if it has to hold the values of another file too.

use leat_values::decimal::DIGITS_MAX;
use leat_values::logical::LogicalType;

use super::super::super::names;
use super::super::value::Fields;
use super::super::{DeclaredType, TableOptions};
use super::{Column, Locale, Messages, Pass, Type};

impl Column {
    /// Adds the type that a file declares, and creates the columns within it.
    pub(in super::super) fn declare(&mut self, file_type: &LogicalType, pass: &mut Pass<'_>) -> Result<(), String> {
        if self.declared == Some(DeclaredType::Varchar) {
            return Ok(());
        }
        match file_type {
            LogicalType::Struct(fields) => {
                self.profile.objects += 1;
                for (position, (name, field)) in fields.iter().enumerate() {
                    self.field_mut(position, name, pass)?.declare(field, pass)?;
                }
            }
            LogicalType::Array(element) => {
                self.profile.arrays += 1;
                self.element_mut(pass)?.declare(element, pass)?;
            }
            LogicalType::Map(_, value) if self.has_named_field(pass.options) => {
                self.profile.objects += 1;
                self.entry_type = Some(LogicalType::clone(value));
            }
            LogicalType::Map(key, value) => {
                self.profile.maps += 1;
                self.key_type = common_type(&self.key_type, key);
                self.element_mut(pass)?.declare(value, pass)?;
            }
            scalar => {
                self.widen(scalar, &format!("{} has", pass.at.file));
                return Ok(());
            }
        }
        // A nested type counts like a value, so that it holds even if the column is always null.
        self.profile.values += 1;
        Ok(())
    }

    fn has_named_field(&self, options: &TableOptions) -> bool {
        let mut paths = options.types.iter().map(|(path, _)| path).chain(&options.key).chain(&options.timestamp);
        paths.any(|path| path.match_indices('.').any(|(end, _)| names::are_similar(&path[..end], &self.path)))
    }

    pub(super) fn observe_as_fields(
        &mut self,
        entries: &Fields<'_>,
        entry_type: &LogicalType,
        pass: &mut Pass<'_>,
    ) -> Result<(), String> {
        for (position, (key, value)) in entries.iter().enumerate() {
            let field = self.field_mut(position, key, pass)?;
            field.declare(entry_type, pass)?;
            field.observe(value, pass)?;
        }
        Ok(())
    }

    /// `subject` says where `other` occurs.
    fn widen(&mut self, other: &LogicalType, subject: &str) {
        let known = self.file_type.take().unwrap_or(LogicalType::Null);
        if known != *other && known != LogicalType::Null && *other != LogicalType::Null {
            let reason = || format!("it is declared as {}, but {subject} {}", type_name(&known), type_name(other));
            self.widening.get_or_insert_with(reason);
        }
        self.file_type = Some(common_type(&known, other));
    }

    /// Picks how values without a type are read, and settles the declared type.
    pub(super) fn settle_type(&mut self, locale: Locale, options: &TableOptions, messages: &mut Messages) {
        if self.file_type.take_if(|known| *known == LogicalType::Null).is_some() && self.profile.is_empty() {
            messages.notes.add("no type", &self.path, "VARCHAR, because there is no type and no value".to_owned());
        }
        if self.file_type.is_none() || self.declared.is_some() || self.has_mixed_nesting() {
            self.data_type = self.pick_type(locale, options, messages);
            let is_timestamp = matches!(self.data_type, Type::Timestamp { .. });
            let kept = self.file_type.take().filter(|known| is_timestamp && known.data_type().is_timestamp());
            if is_timestamp && kept.is_none() && !self.profile.times.has_instants {
                self.profile.times.is_local = options.has_local_times;
                if !options.has_local_times {
                    let text = "the times have no offset, so they are in UTC, and PostgreSQL clients shift them to their \
                                zone: `leat load --local-times` keeps them as written";
                    messages.notes.add("no offset", &self.path, text.to_owned());
                }
            }
            self.file_type = kept.map(|known| common_type(&known, &self.detected_type_beside(&known)));
            return;
        }
        self.data_type = Type::FromFile;
        if let Some(known) = self.file_type.clone().filter(|it| self.profile.values > 0 && *it != LogicalType::String) {
            self.data_type = self.pick_type(locale, options, messages);
            let detected = self.detected_type_beside(&known);
            if common_type(&known, &detected) != known {
                self.widen(&detected, "some values are");
            }
        }
        if self.file_type == Some(LogicalType::String) {
            self.data_type = Type::Varchar;
        }
        if let Some(reason) = &self.widening {
            let rounds = self.file_type == Some(LogicalType::Double);
            let limit = if rounds { ". SQL rounds numbers with more than 15 digits" } else { "" };
            let text = format!("{}, because {reason}{limit}", self.type_name());
            messages.notes.add(&text.clone(), &self.path, text);
        }
    }

    /// A column that a file declares as local stays so beside text.
    fn detected_type_beside(&self, known: &LogicalType) -> LogicalType {
        match (self.detected_type(), is_local(known)) {
            (LogicalType::Timestamp, true) => LogicalType::LocalTimestamp,
            (LogicalType::TimestampMicros, true) => LogicalType::LocalTimestampMicros,
            (detected, _) => detected,
        }
    }

    fn detected_type(&self) -> LogicalType {
        let element = || Box::new(self.element.as_deref().map_or(LogicalType::String, Column::logical_type));
        match self.data_type {
            Type::Boolean => LogicalType::Boolean,
            Type::Bigint { .. } => LogicalType::BigInt,
            Type::Double { .. } => LogicalType::Double,
            Type::Decimal { digits, .. } => digits.logical_type(),
            Type::Date { .. } => LogicalType::Date,
            Type::Timestamp { .. } => match (self.profile.times.is_local, self.profile.times.has_micros) {
                (false, true) => LogicalType::TimestampMicros,
                (false, false) => LogicalType::Timestamp,
                (true, true) => LogicalType::LocalTimestampMicros,
                (true, false) => LogicalType::LocalTimestamp,
            },
            Type::Time => LogicalType::Time,
            Type::Interval => LogicalType::Interval,
            Type::Varchar | Type::FromFile => LogicalType::String,
            Type::Struct if self.fields.is_empty() => LogicalType::string_keyed_map(LogicalType::String),
            Type::Struct => {
                LogicalType::Struct(self.fields.iter().map(|it| (it.name.clone(), it.logical_type())).collect())
            }
            Type::Array => LogicalType::Array(element()),
            Type::Map => LogicalType::Map(Box::new(self.key_type.clone()), element()),
        }
    }

    /// The type in SQL, once it is picked.
    pub(in super::super) fn logical_type(&self) -> LogicalType {
        self.file_type.clone().unwrap_or_else(|| self.detected_type())
    }

    /// The name of the type, without the types within it.
    pub(in super::super) fn type_name(&self) -> String {
        match self.data_type {
            Type::Struct => "STRUCT".to_owned(),
            Type::Array => "ARRAY".to_owned(),
            Type::Map => "MAP".to_owned(),
            _ => type_name(&self.logical_type()),
        }
    }

    /// Whether SQL could infer another type from the values.
    pub(in super::super) fn needs_declaration(&self) -> bool {
        self.file_type.is_some()
            || match self.data_type {
                Type::Map | Type::Time | Type::Interval => true,
                Type::Double { .. } => self.profile.has_non_finite,
                Type::Timestamp { .. } => self.detected_type() != LogicalType::Timestamp,
                _ => self.fields.iter().chain(self.element.as_deref()).any(Column::needs_declaration),
            }
    }
}

fn type_name(scalar: &LogicalType) -> String {
    if *scalar == LogicalType::String { "VARCHAR".to_owned() } else { scalar.to_string() }
}

fn is_local(scalar: &LogicalType) -> bool {
    matches!(scalar, LogicalType::LocalTimestamp | LogicalType::LocalTimestampMicros | LogicalType::Date)
}

/// The narrowest scalar type for the values of both.
fn common_type(left: &LogicalType, right: &LogicalType) -> LogicalType {
    use LogicalType as L;
    let both = |predicate: fn(&L) -> bool| predicate(left) && predicate(right);
    match (left, right) {
        _ if left == right => left.clone(),
        (L::Null, other) | (other, L::Null) => other.clone(),
        _ if both(|it| matches!(it, L::Interval | L::IntervalMicros)) => L::IntervalMicros,
        _ if both(|it| digits(it).is_some()) => common_exact_type(left, right).unwrap_or(L::String),
        _ if both(|it| digits(it).is_some() || matches!(it, L::Float | L::Double)) => L::Double,
        _ if both(|it| matches!(it, L::Bytes | L::Binary(_))) => L::Bytes,
        _ if both(|it| it.data_type().is_time_of_day()) => L::TimeMicros,
        _ if both(|it| it.data_type().is_timestamp() || *it == L::Date) => {
            match (both(is_local), both(|it| !it.data_type().is_micros())) {
                (true, true) => L::LocalTimestamp,
                (true, false) => L::LocalTimestampMicros,
                (false, true) => L::Timestamp,
                (false, false) => L::TimestampMicros,
            }
        }
        _ => L::String,
    }
}

fn common_exact_type(left: &LogicalType, right: &LogicalType) -> Option<LogicalType> {
    let holds = |wide: &LogicalType, narrow: &LogicalType| {
        let ranges = wide.integer_range().zip(narrow.integer_range());
        ranges.is_some_and(|(wide, narrow)| wide.0 <= narrow.0 && narrow.1 <= wide.1)
    };
    let integers = [left.clone(), right.clone(), LogicalType::SmallInt, LogicalType::Integer, LogicalType::BigInt];
    integers.into_iter().find(|wide| holds(wide, left) && holds(wide, right)).or_else(|| {
        let (left, right) = (digits(left)?, digits(right)?);
        let (whole, scale) = (left.0.max(right.0), left.1.max(right.1));
        (whole + scale <= DIGITS_MAX).then_some(LogicalType::Decimal(whole + scale, scale))
    })
}

/// The digits of an exact number before and after the point.
fn digits(scalar: &LogicalType) -> Option<(u8, u8)> {
    match scalar {
        LogicalType::Decimal(precision, scale) => Some((precision.saturating_sub(*scale), *scale)),
        _ => scalar.integer_range().map(|(_, max)| (max.ilog10() as u8 + 1, 0)),
    }
}
