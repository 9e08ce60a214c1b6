//! The table of PostgreSQL's types, with the OIDs that drivers know.

use serde::{Deserialize, Serialize};

use crate::decimal::DIGITS_MAX;
use crate::logical::LogicalType;

/// A type of PostgreSQL. The constants have the names of `pg_type`, and can be used as patterns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PgType(u32);

/// What a type modifier counts in addition to a length.
const MODIFIER_BASE: i32 = 4;

macro_rules! types {
    ($($scalar:ident = $oid:literal $(, $array:ident = $array_oid:literal)?:
        $name:literal, $sql_name:literal, $length:literal, $category:literal, $logical:expr;)*) => {
        impl PgType {
            $(
                pub const $scalar: PgType = PgType($oid);
                $(pub const $array: PgType = PgType($array_oid);)?
            )*

            /// Each type, followed by its array.
            pub const ALL: &'static [PgType] = &[$(Self::$scalar, $(Self::$array,)?)*];

            /// The name, SQL name, length and category.
            fn row(self) -> (&'static str, &'static str, i16, char) {
                match self {
                    $(
                        Self::$scalar => ($name, $sql_name, $length, $category),
                        $(Self::$array => (concat!("_", $name), concat!($sql_name, "[]"), -1, 'A'),)?
                    )*
                    _ => Self::UNKNOWN.row(),
                }
            }

            /// The type of an array of this type.
            pub fn array(self) -> Option<PgType> {
                match self {
                    $($(Self::$scalar => Some(Self::$array),)?)*
                    _ => None,
                }
            }

            /// The type of the elements of an array, an `int2vector` or an `oidvector`.
            pub fn element(self) -> Option<PgType> {
                match self {
                    Self::INT2VECTOR => Some(Self::INT2),
                    Self::OIDVECTOR => Some(Self::OID),
                    $($(Self::$array => Some(Self::$scalar),)?)*
                    _ => None,
                }
            }

            /// The nearest type of Leat. The values of a `numeric` have their own scales.
            pub fn logical_type(self) -> LogicalType {
                use LogicalType::*;
                match self {
                    $(Self::$scalar => $logical,)*
                    _ => self.element().map_or(String, |element| Array(element.logical_type().into())),
                }
            }
        }
    };
}

types! {
    BOOL = 16, BOOL_ARRAY = 1000: "bool", "boolean", 1, 'B', Boolean;
    BYTEA = 17, BYTEA_ARRAY = 1001: "bytea", "bytea", -1, 'U', Bytes;
    CHAR = 18, CHAR_ARRAY = 1002: "char", "\"char\"", 1, 'Z', String;
    NAME = 19, NAME_ARRAY = 1003: "name", "name", 64, 'S', String;
    INT8 = 20, INT8_ARRAY = 1016: "int8", "bigint", 8, 'N', BigInt;
    INT2 = 21, INT2_ARRAY = 1005: "int2", "smallint", 2, 'N', SmallInt;
    INT2VECTOR = 22, INT2VECTOR_ARRAY = 1006: "int2vector", "int2vector", -1, 'A', Array(SmallInt.into());
    INT4 = 23, INT4_ARRAY = 1007: "int4", "integer", 4, 'N', Integer;
    REGPROC = 24, REGPROC_ARRAY = 1008: "regproc", "regproc", 4, 'N', UnsignedInteger;
    TEXT = 25, TEXT_ARRAY = 1009: "text", "text", -1, 'S', String;
    OID = 26, OID_ARRAY = 1028: "oid", "oid", 4, 'N', UnsignedInteger;
    TID = 27, TID_ARRAY = 1010: "tid", "tid", 6, 'U', String;
    XID = 28, XID_ARRAY = 1011: "xid", "xid", 4, 'U', UnsignedInteger;
    CID = 29, CID_ARRAY = 1012: "cid", "cid", 4, 'U', UnsignedInteger;
    OIDVECTOR = 30, OIDVECTOR_ARRAY = 1013: "oidvector", "oidvector", -1, 'A', Array(UnsignedInteger.into());
    JSON = 114, JSON_ARRAY = 199: "json", "json", -1, 'U', Json;
    PG_NODE_TREE = 194: "pg_node_tree", "pg_node_tree", -1, 'Z', String;
    FLOAT4 = 700, FLOAT4_ARRAY = 1021: "float4", "real", 4, 'N', Float;
    FLOAT8 = 701, FLOAT8_ARRAY = 1022: "float8", "double precision", 8, 'N', Double;
    UNKNOWN = 705: "unknown", "unknown", -2, 'X', String;
    INET = 869, INET_ARRAY = 1041: "inet", "inet", -1, 'I', String;
    ACLITEM = 1033, ACLITEM_ARRAY = 1034: "aclitem", "aclitem", 12, 'U', String;
    BPCHAR = 1042, BPCHAR_ARRAY = 1014: "bpchar", "character", -1, 'S', String;
    VARCHAR = 1043, VARCHAR_ARRAY = 1015: "varchar", "character varying", -1, 'S', String;
    DATE = 1082, DATE_ARRAY = 1182: "date", "date", 4, 'D', Date;
    TIME = 1083, TIME_ARRAY = 1183: "time", "time without time zone", 8, 'D', TimeMicros;
    TIMESTAMP = 1114, TIMESTAMP_ARRAY = 1115: "timestamp", "timestamp without time zone", 8, 'D', LocalTimestampMicros;
    TIMESTAMPTZ = 1184, TIMESTAMPTZ_ARRAY = 1185: "timestamptz", "timestamp with time zone", 8, 'D', TimestampMicros;
    INTERVAL = 1186, INTERVAL_ARRAY = 1187: "interval", "interval", 16, 'T', IntervalMicros;
    NUMERIC = 1700, NUMERIC_ARRAY = 1231: "numeric", "numeric", -1, 'N', Decimal(38, 20);
    REGPROCEDURE = 2202, REGPROCEDURE_ARRAY = 2207: "regprocedure", "regprocedure", 4, 'N', UnsignedInteger;
    REGOPER = 2203, REGOPER_ARRAY = 2208: "regoper", "regoper", 4, 'N', UnsignedInteger;
    REGOPERATOR = 2204, REGOPERATOR_ARRAY = 2209: "regoperator", "regoperator", 4, 'N', UnsignedInteger;
    REGCLASS = 2205, REGCLASS_ARRAY = 2210: "regclass", "regclass", 4, 'N', UnsignedInteger;
    REGTYPE = 2206, REGTYPE_ARRAY = 2211: "regtype", "regtype", 4, 'N', UnsignedInteger;
    RECORD = 2249, RECORD_ARRAY = 2287: "record", "record", -1, 'P', String;
    ANYARRAY = 2277: "anyarray", "anyarray", -1, 'P', Array(String.into());
    VOID = 2278: "void", "void", 4, 'P', String;
    TRIGGER = 2279: "trigger", "trigger", 4, 'P', String;
    UUID = 2950, UUID_ARRAY = 2951: "uuid", "uuid", 16, 'U', Uuid;
    PG_LSN = 3220, PG_LSN_ARRAY = 3221: "pg_lsn", "pg_lsn", 8, 'U', String;
    JSONB = 3802, JSONB_ARRAY = 3807: "jsonb", "jsonb", -1, 'U', Json;
    REGNAMESPACE = 4089, REGNAMESPACE_ARRAY = 4090: "regnamespace", "regnamespace", 4, 'N', UnsignedInteger;
    REGROLE = 4096, REGROLE_ARRAY = 4097: "regrole", "regrole", 4, 'N', UnsignedInteger;
    REGCOLLATION = 4191, REGCOLLATION_ARRAY = 4192: "regcollation", "regcollation", 4, 'N', UnsignedInteger;
}

impl PgType {
    /// The type with this OID, if Leat has it.
    pub fn from_oid(oid: u32) -> Option<PgType> {
        Self::ALL.iter().copied().find(|it| it.0 == oid)
    }

    /// The type with this SQL name, alias or name, in lower case and without a schema or modifier.
    pub fn from_name(name: &str) -> Option<PgType> {
        let scalar = name.trim_end_matches("[]");
        let found = match scalar {
            "int" => Self::INT4,
            "float" => Self::FLOAT8,
            "decimal" | "dec" => Self::NUMERIC,
            "char" => Self::BPCHAR,
            _ => *Self::ALL.iter().find(|it| it.sql_name() == scalar || it.name() == scalar.trim_matches('"'))?,
        };
        if scalar == name { Some(found) } else { found.array() }
    }

    pub const fn oid(self) -> u32 {
        self.0
    }

    /// `pg_type.typname`, such as `int4` or `_int4`.
    pub fn name(self) -> &'static str {
        self.row().0
    }

    /// The result of `format_type`, such as `integer` or `integer[]`.
    pub fn sql_name(self) -> &'static str {
        self.row().1
    }

    /// `pg_type.typlen`: the size in bytes, negative if it varies.
    pub fn length(self) -> i16 {
        self.row().2
    }

    /// `pg_type.typcategory`.
    pub fn category(self) -> char {
        self.row().3
    }

    /// The type that clients see. Structs, maps, and arrays that contain them or arrays are `jsonb`.
    pub fn of(logical_type: &LogicalType) -> PgType {
        use LogicalType::*;
        match logical_type {
            Postgres(pg_type, _) => *pg_type,
            Boolean => Self::BOOL,
            TinyInt | SmallInt | UnsignedTinyInt => Self::INT2,
            Integer | UnsignedSmallInt => Self::INT4,
            BigInt | UnsignedInteger => Self::INT8,
            UnsignedBigInt | Decimal(..) => Self::NUMERIC,
            Float => Self::FLOAT4,
            Double => Self::FLOAT8,
            String | Null => Self::TEXT,
            Uuid => Self::UUID,
            Bytes | Binary(_) => Self::BYTEA,
            Timestamp | TimestampMicros => Self::TIMESTAMPTZ,
            LocalTimestamp | LocalTimestampMicros => Self::TIMESTAMP,
            Date => Self::DATE,
            Time | TimeMicros => Self::TIME,
            Interval | IntervalMicros => Self::INTERVAL,
            Array(item) if !matches!(**item, Map(..) | Struct(_)) => Self::of(item).array().unwrap_or(Self::JSONB),
            Json | Array(_) | Map(..) | Struct(_) => Self::JSONB,
        }
    }

    /// The type of an expression that has exactly this type, with the `n` of `varchar(n)` or `char(n)`.
    pub fn exactly(self, length: Option<i64>) -> LogicalType {
        let modifier = length.and_then(|length| i32::try_from(length).ok()?.checked_add(MODIFIER_BASE));
        match (self.logical_type(), self.element()) {
            (_, Some(element)) if element.array() == Some(self) => LogicalType::Array(element.exactly(length).into()),
            // The values of these types need no check.
            (nearest, _) if Self::of(&nearest) == self && !nearest.is_checked() => nearest,
            _ => LogicalType::Postgres(self, modifier.unwrap_or(-1)),
        }
    }

    /// `pg_attribute.atttypmod` for a column of this type; -1 if it has none.
    pub fn modifier(logical_type: &LogicalType) -> i32 {
        match logical_type {
            LogicalType::Postgres(_, modifier) => *modifier,
            LogicalType::UnsignedBigInt => Self::modifier(&logical_type.data_type().into()),
            LogicalType::Decimal(precision @ 1..=DIGITS_MAX, scale)
                if *logical_type != Self::NUMERIC.logical_type() =>
            {
                ((i32::from(*precision) << 16) | i32::from(*scale)) + MODIFIER_BASE
            }
            LogicalType::Array(item) if Self::of(logical_type) != Self::JSONB => Self::modifier(item),
            _ => -1,
        }
    }
}
