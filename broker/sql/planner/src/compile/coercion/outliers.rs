//! A sampled column with a few values of another type is a `STRING`, which holds all of them. It
//! converts to the type of the rest.

use std::collections::BTreeMap;

use leat_values::logical::LogicalType;
use leat_values::value::Type;

use super::{Coercion, Conversion};
use crate::compile::Session;
use crate::compile::catalog::Definition;

/// The setting that the broker stores with an inferred stream: a JSON object with the type that each
/// column would have without its outliers. `SET` does not accept it.
pub const USUAL_TYPES_SETTING: &str = "inferred.usual.types";

impl Definition {
    pub(in crate::compile) fn with_usual_types(mut self, session: &Session) -> Definition {
        let setting = session.get(USUAL_TYPES_SETTING).filter(|_| session.corrections().coerces_inferred_columns);
        let types: BTreeMap<String, String> = setting.and_then(|it| serde_json::from_str(it).ok()).unwrap_or_default();
        for column in &mut self.columns {
            if let Some(usual) = types.get(&column.name).and_then(|it| it.parse::<LogicalType>().ok()) {
                column.coercions = coercions(&column.data_type, &usual.data_type());
            }
        }
        self
    }
}

/// An entry for each scalar of `own`.
fn coercions(own: &Type, usual: &Type) -> Vec<Option<Coercion>> {
    match (own, usual) {
        (Type::Array(own), Type::Array(usual)) | (Type::Map(_, own), Type::Map(_, usual)) => coercions(own, usual),
        (Type::Struct(own), Type::Struct(usual)) if own.len() == usual.len() => {
            own.iter().zip(usual).flat_map(|(own, usual)| coercions(&own.1, &usual.1)).collect()
        }
        (Type::Array(_) | Type::Map(..) | Type::Struct(_), _) => coercions(own, own),
        (Type::String, _)
            if super::value::is_number(usual)
                || usual.is_timestamp()
                || matches!(usual, Type::Date | Type::Boolean) =>
        {
            vec![Some(Coercion { conversion: Conversion::Parse(usual.clone()), is_preferred: false })]
        }
        _ => vec![None],
    }
}
