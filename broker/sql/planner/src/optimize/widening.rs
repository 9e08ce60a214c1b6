//! When a graph can continue with the state of one whose numbers have a smaller range.

use leat_plan::Format;
use leat_plan::graph::Graph;
use leat_values::value::Type;

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Widening {
    pub(super) of_values: bool,
    of_keys: bool,
}

impl Widening {
    pub(super) fn between(old: &Graph, new: &Graph) -> Widening {
        // Both are set only from feature level 6. Brokers of release 0.4.0 would compare the types themselves.
        let is_allowed = old.limits.awaits_upstream || old.limits.writes_only_changes;
        let narrows = old.sources().zip(new.sources()).any(|(old, new)| {
            let narrows = |name: &str, to: &Type| {
                let from = old.columns.iter().find(|it| it.name == name).map(|it| &it.data_type);
                from.is_some_and(|from| from != to && from.stored() == to.stored() && !widens(from, to))
            };
            new.columns.iter().any(|it| narrows(&it.name, &it.data_type))
        });
        let of_values = is_allowed && !narrows;
        // The other formats write a wider key differently.
        Widening { of_values, of_keys: of_values && new.sink().is_some_and(|it| it.output.key_format == Format::Json) }
    }

    /// The type by which stored values are compared.
    pub(super) fn value(self, data_type: &Type) -> Type {
        if self.of_values { data_type.stored() } else { data_type.clone() }
    }

    pub(super) fn key(self, data_type: &Type) -> Type {
        if self.of_keys { data_type.stored() } else { data_type.clone() }
    }
}

/// Whether a cast leaves every value and its encoding as they are.
pub(super) fn widens(from: &Type, to: &Type) -> bool {
    match (from, to) {
        (Type::Decimal(precision, scale), Type::Decimal(wider, same)) => wider >= precision && same == scale,
        (Type::Array(from), Type::Array(to)) => widens(from, to),
        _ => (from, to) == (&Type::Integer, &Type::BigInt),
    }
}
