//! Logical types in statements: the width, sign or meaning of a value, which the engine does not know.
//!
//! ```text
//!   hint       what is known about one value
//!   lineage    follows them from the sources to the results
//!   output     what a pipeline's records say about them
//!   changed    the columns for which release 0.3.0 inferred other types
//! ```

pub(super) mod changed;
mod hint;
pub(super) mod lineage;
pub(super) mod output;

use leat_values::expr::function::CONFORM;
use leat_values::expr::{CallContext, Expr};
use leat_values::logical::LogicalType;
use leat_values::value::Type;
use serde::{Deserialize, Serialize};

pub(super) use self::hint::Hint;
use super::scope::TypedExpr;
use super::session::{DialectRules, Session};
use crate::sql::TypeName;

/// The setting that the broker stores with a declaration whose columns it has inferred, with its
/// [`TypeOrigin`]. `SET` does not accept it.
pub const TYPE_ORIGIN_SETTING: &str = "inferred.types";

/// Where the types of a stream's columns come from. The output of a pipeline inherits it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum TypeOrigin {
    /// The text of a statement, or sampled values.
    Statement,
    /// The header `leat.columns`.
    Header,
    /// A registered schema. Has the text of a struct of the columns for which release 0.3.0 inferred other types.
    Schema(String),
}

impl TypeOrigin {
    /// The value of [`TYPE_ORIGIN_SETTING`].
    pub fn setting(&self) -> String {
        match self {
            TypeOrigin::Statement => "statement".to_owned(),
            TypeOrigin::Header => "header".to_owned(),
            TypeOrigin::Schema(released) => released.clone(),
        }
    }

    pub(super) fn of(session: &Session) -> TypeOrigin {
        match session.get(TYPE_ORIGIN_SETTING).filter(|_| session.corrections().has_logical_types) {
            None | Some("statement") => TypeOrigin::Statement,
            Some("header") => TypeOrigin::Header,
            Some(released) => TypeOrigin::Schema(released.to_owned()),
        }
    }
}

/// The logical type for a name that these rules have resolved to `data_type`.
pub(super) fn declared(name: &TypeName, data_type: &Type, rules: DialectRules) -> LogicalType {
    if !rules.corrections.has_logical_types && !name.is_extension {
        return data_type.into();
    }
    // PostgreSQL's `FLOAT` has 64 bits.
    name.logical_type.refine(data_type).map_scalars(&|scalar| match scalar {
        LogicalType::Timestamp | LogicalType::TimestampMicros
            if rules.has_postgres_times && name.has_bare_timestamp =>
        {
            LogicalType::LocalTimestamp.refine(&scalar.data_type())
        }
        LogicalType::Float if rules.has_postgres_types && name.pg_type.is_none() => LogicalType::Double,
        other => other.clone(),
    })
}

/// Gives the result of a cast the logical type that the cast names.
pub(super) fn cast(value: TypedExpr, name: &TypeName, lenient: bool, rules: DialectRules) -> TypedExpr {
    // A cast neither pads nor truncates bytes.
    let target = declared(name, &value.data_type, rules).map_scalars(&|scalar| match scalar {
        LogicalType::Binary(_) => LogicalType::Bytes,
        other => other.clone(),
    });
    let applies =
        name.is_extension || (rules.is_strict && (!rules.has_postgres_types || Hint::from(&target).is_local()));
    if !applies || target.is_plain() {
        return value;
    }
    let expr = match lenient && target.is_checked() {
        true => super::lambda::try_convert(value.expr, |operand| conform(operand, target)),
        false => conform(value.expr, target),
    };
    TypedExpr::new(expr, value.data_type)
}

/// A call of [`LogicalType::conform`].
pub(super) fn conform(value: Expr, logical_type: LogicalType) -> Expr {
    Expr::Call(&CONFORM, vec![value], Some(Box::new(CallContext::Logical(logical_type))))
}
