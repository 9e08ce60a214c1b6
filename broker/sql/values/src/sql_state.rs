//! The codes by which drivers classify errors.

use std::fmt;

use crate::value::Type;

/// A SQLSTATE. The constants have the names of PostgreSQL's conditions.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct SqlState(&'static &'static str);

macro_rules! states {
    ($($code:literal $name:ident)*) => {
        impl SqlState {
            $(#[doc = $code] pub const $name: SqlState = SqlState(&$code);)*

            /// The state that has this code.
            pub fn from_code(code: &str) -> Option<SqlState> {
                [$(SqlState::$name),*].into_iter().find(|state| state.code() == code)
            }
        }
    };
}

states! {
    "00000" SUCCESSFUL_COMPLETION
    "01000" WARNING
    "08006" CONNECTION_FAILURE
    "08007" TRANSACTION_RESOLUTION_UNKNOWN
    "08P01" PROTOCOL_VIOLATION
    "0A000" FEATURE_NOT_SUPPORTED
    "21000" CARDINALITY_VIOLATION
    "22000" DATA_EXCEPTION
    "22001" STRING_DATA_RIGHT_TRUNCATION
    "22003" NUMERIC_VALUE_OUT_OF_RANGE
    "22004" NULL_VALUE_NOT_ALLOWED
    "22007" INVALID_DATETIME_FORMAT
    "22008" DATETIME_FIELD_OVERFLOW
    "22009" INVALID_TIME_ZONE_DISPLACEMENT_VALUE
    "22011" SUBSTRING_ERROR
    "22012" DIVISION_BY_ZERO
    "22015" INTERVAL_FIELD_OVERFLOW
    "2201B" INVALID_REGULAR_EXPRESSION
    "2201E" INVALID_ARGUMENT_FOR_LOGARITHM
    "2201F" INVALID_ARGUMENT_FOR_POWER_FUNCTION
    "2201W" INVALID_ROW_COUNT_IN_LIMIT_CLAUSE
    "2201X" INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE
    "22021" CHARACTER_NOT_IN_REPERTOIRE
    "22023" INVALID_PARAMETER_VALUE
    "22025" INVALID_ESCAPE_SEQUENCE
    "2202E" ARRAY_SUBSCRIPT_ERROR
    "22P02" INVALID_TEXT_REPRESENTATION
    "22P03" INVALID_BINARY_REPRESENTATION
    "22P04" BAD_COPY_FILE_FORMAT
    "22P05" UNTRANSLATABLE_CHARACTER
    "23502" NOT_NULL_VIOLATION
    "23505" UNIQUE_VIOLATION
    "23514" CHECK_VIOLATION
    "25000" INVALID_TRANSACTION_STATE
    "25001" ACTIVE_SQL_TRANSACTION
    "25006" READ_ONLY_SQL_TRANSACTION
    "25P01" NO_ACTIVE_SQL_TRANSACTION
    "25P02" IN_FAILED_SQL_TRANSACTION
    "25P03" IDLE_IN_TRANSACTION_SESSION_TIMEOUT
    "26000" INVALID_SQL_STATEMENT_NAME
    "28000" INVALID_AUTHORIZATION_SPECIFICATION
    "28P01" INVALID_PASSWORD
    "2BP01" DEPENDENT_OBJECTS_STILL_EXIST
    "34000" INVALID_CURSOR_NAME
    "3B001" INVALID_SAVEPOINT_SPECIFICATION
    "3D000" INVALID_CATALOG_NAME
    "3F000" INVALID_SCHEMA_NAME
    "40001" SERIALIZATION_FAILURE
    "40003" STATEMENT_COMPLETION_UNKNOWN
    "42000" SYNTAX_ERROR_OR_ACCESS_RULE_VIOLATION
    "42501" INSUFFICIENT_PRIVILEGE
    "42601" SYNTAX_ERROR
    "42602" INVALID_NAME
    "42622" NAME_TOO_LONG
    "42701" DUPLICATE_COLUMN
    "42702" AMBIGUOUS_COLUMN
    "42703" UNDEFINED_COLUMN
    "42704" UNDEFINED_OBJECT
    "42710" DUPLICATE_OBJECT
    "42712" DUPLICATE_ALIAS
    "42725" AMBIGUOUS_FUNCTION
    "42803" GROUPING_ERROR
    "42804" DATATYPE_MISMATCH
    "42809" WRONG_OBJECT_TYPE
    "42846" CANNOT_COERCE
    "42883" UNDEFINED_FUNCTION
    "42P01" UNDEFINED_TABLE
    "42P02" UNDEFINED_PARAMETER
    "42P03" DUPLICATE_CURSOR
    "42P05" DUPLICATE_PREPARED_STATEMENT
    "42P07" DUPLICATE_TABLE
    "42P08" AMBIGUOUS_PARAMETER
    "42P10" INVALID_COLUMN_REFERENCE
    "42P11" INVALID_CURSOR_DEFINITION
    "42P16" INVALID_TABLE_DEFINITION
    "42P18" INDETERMINATE_DATATYPE
    "42P19" INVALID_RECURSION
    "42P20" WINDOWING_ERROR
    "53000" INSUFFICIENT_RESOURCES
    "53100" DISK_FULL
    "53200" OUT_OF_MEMORY
    "53300" TOO_MANY_CONNECTIONS
    "53400" CONFIGURATION_LIMIT_EXCEEDED
    "54000" PROGRAM_LIMIT_EXCEEDED
    "54001" STATEMENT_TOO_COMPLEX
    "54011" TOO_MANY_COLUMNS
    "55000" OBJECT_NOT_IN_PREREQUISITE_STATE
    "55006" OBJECT_IN_USE
    "55P02" CANT_CHANGE_RUNTIME_PARAM
    "57014" QUERY_CANCELED
    "57P01" ADMIN_SHUTDOWN
    "57P03" CANNOT_CONNECT_NOW
    "57P05" IDLE_SESSION_TIMEOUT
    "58000" SYSTEM_ERROR
    "XX000" INTERNAL_ERROR
    "XX001" DATA_CORRUPTED
}

impl SqlState {
    /// The five characters.
    pub fn code(self) -> &'static str {
        self.0
    }

    /// Distinguishes a malformed value of a type from one that is out of its range.
    pub fn of_invalid_text(text: &str, data_type: &Type) -> SqlState {
        match data_type {
            Type::Integer | Type::BigInt if text.trim().parse::<i128>().is_ok() => Self::NUMERIC_VALUE_OUT_OF_RANGE,
            Type::Double | Type::Decimal(..) if text.trim().parse::<f64>().is_ok() => Self::NUMERIC_VALUE_OUT_OF_RANGE,
            Type::Date | Type::Time | Type::TimeMicros | Type::Timestamp | Type::TimestampMicros => {
                Self::of_invalid_time(text)
            }
            _ => Self::INVALID_TEXT_REPRESENTATION,
        }
    }

    /// If an invalid date or time has all its fields as numbers, one of them is out of range.
    pub fn of_invalid_time(text: &str) -> SqlState {
        let mut fields = text.trim().trim_end_matches('Z').split(['-', ':', ' ', 'T', '.', '+']);
        match (text.contains(':') || fields.clone().count() >= 3) && fields.all(|field| field.parse::<u32>().is_ok()) {
            true => Self::DATETIME_FIELD_OVERFLOW,
            false => Self::INVALID_DATETIME_FORMAT,
        }
    }
}

impl fmt::Debug for SqlState {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.code())
    }
}
