use leat_plan::{Column, Conventions, ProtobufNulls, TimestampFormat};
use leat_protocol::Str;
use leat_protocol::records::{self, Builder, Compression, Header};
use leat_samples::{NAMES, Samples};
use leat_values::expr::CastRules;

use super::*;
use crate::schema::{avro, protobuf};

/// Values that some type reads in an unusual way, or that are almost valid.
const ODD_VALUES: [&str; 43] = [
    "-0",
    "0.0",
    "1.10",
    "-1.005",
    "2.5e1",
    "1E+2",
    "1e999",
    "1.0e999",
    "-0.30000000000000004",
    "999999999999999.999",
    "12345678901234567890123",
    "9007199254740993.0",
    "3000000000",
    "01",
    "1.",
    "-",
    "1e",
    "true",
    "tru",
    "nul",
    "\"1\"",
    "\" 1.5 \"",
    "\"true\"",
    "\"NaN\"",
    "\"AAE=\"",
    r#""\u00e9\ud83d\ude00\/""#,
    r#""\ud83d""#,
    r#""\ude00\ud83d""#,
    r#""\u+123""#,
    r#""\x""#,
    "\"2024-02-29 23:59:59\"",
    "\"2100-02-29 00:00:00.5\"",
    "\"2000-02-29T00:00:00.25Z\"",
    "\"0000-01-01 00:00:00.123456789\"",
    "\"2024-01-01 24:00:00\"",
    "\"2024-01-01 01:00:00.1234567890\"",
    "\"2024-01-01T01:00:00+01:00\"",
    "[]",
    "[1,]",
    "[1.50, [{}], \"x\"]",
    "{}",
    r#"{"a":1,}"#,
    r#"{"7": 1.0, "a": {"a": [null]}, "7": 2}"#,
];

fn source(samples: &mut Samples) -> Source {
    let mut columns = Vec::new();
    let mut add = |name: &str, data_type, origin| columns.push(Column { name: name.to_owned(), data_type, origin });
    for (index, (name, data_type)) in samples.fields(2).into_iter().enumerate() {
        add(&name, data_type, ColumnOrigin::Value(index));
    }
    let key_count = samples.below(3);
    for (index, (name, data_type)) in samples.fields(1).into_iter().take(key_count).enumerate() {
        add(&name, data_type, ColumnOrigin::Key(index + usize::from(samples.one_in(8))));
    }
    use ColumnOrigin::{Headers, IsTombstone, RawKey, RawValue, RowOffset, RowPartition, RowTime};
    let header = ColumnOrigin::Header("h".into());
    for origin in [header, Headers, RowTime, RowPartition, RowOffset, RawKey, RawValue, IsTombstone] {
        if samples.one_in(6) {
            add("m", samples.pick(&[Type::String, Type::String, Type::Bytes, Type::Integer]), origin);
        }
    }
    shuffle(samples, &mut columns);
    Source {
        key_format: samples.format(),
        unwrapped: samples.unwrapped(),
        schemas: leat_plan::RecordSchemas::default(),
        columns,
        casts: samples.pick(&[CastRules::V1, CastRules::Ksql, CastRules::Flink]),
        case_insensitive_fields: samples.one_in(2),
        lossless_json: !samples.one_in(4),
        expanded_years: false,
        exact_numbers: samples.one_in(4),
        null_on_error: samples.one_in(4),
        lenient_columns: Vec::new(),
        tombstones: samples.pick(&[TombstonePolicy::Reject, TombstonePolicy::Forward, TombstonePolicy::Delete]),
        ..crate::tests::source(samples.format(), samples.timestamp_format(), &[])
    }
}

fn shuffle<T>(samples: &mut Samples, items: &mut [T]) {
    (1..items.len()).for_each(|at| items.swap(at, samples.below(at + 1)));
}

/// JSON for a type. One in `oddity` parts is unusual or invalid.
fn json(samples: &mut Samples, of: &Type, timestamps: TimestampFormat, oddity: usize) -> String {
    let space = samples.pick(&["", "", "", "", "", " ", "\r\n\t"]);
    let mut members: Vec<(String, &Type)> = match of {
        _ if samples.one_in(oddity) => return samples.pick(&ODD_VALUES).to_owned(),
        Type::Struct(fields) if !samples.one_in(10) => fields.iter().map(|(name, of)| (name.clone(), of)).collect(),
        Type::Map(_, of) if samples.one_in(2) => {
            (0..samples.below(4)).map(|at| ((at * 5).to_string(), &**of)).collect()
        }
        Type::Array(of) if samples.one_in(2) => {
            let items: Vec<_> = (0..samples.below(3)).map(|_| json(samples, of, timestamps, oddity)).collect();
            return format!("[{space}{}{space}]", items.join(","));
        }
        _ => {
            let (field, mut text) = ((String::new(), of.clone()), Vec::new());
            crate::encode_unwrapped(&field, &samples.value(of), Format::Json, timestamps, &mut text);
            return String::from_utf8(text).unwrap();
        }
    };
    let other_type = samples.data_type(1);
    match samples.below(8) {
        0 => shuffle(samples, &mut members),
        1 => members.retain(|_| samples.one_in(2)),
        2 => members.iter_mut().for_each(|(name, _)| name.make_ascii_uppercase()),
        3 => members.insert(samples.below(members.len() + 1), ("unused".into(), &other_type)),
        4 if samples.one_in(2) => members.push((samples.pick(&NAMES).into(), &other_type)),
        _ => {}
    }
    let member = |(name, of): &(String, &Type)| {
        format!("{}{space}:{space}{}", serde_json::to_string(name).unwrap(), json(samples, of, timestamps, oddity))
    };
    format!("{space}{{{}{space}}}", members.iter().map(member).collect::<Vec<_>>().join(&format!(",{space}")))
}

/// A key or a value for the source, sometimes with one byte changed, removed or added.
fn part(samples: &mut Samples, source: &Source, is_key: bool) -> Option<Vec<u8>> {
    let (format, is_unwrapped) =
        if is_key { (source.key_format, samples.one_in(2)) } else { (source.value_format, source.unwrapped.value) };
    let columns = source.columns.iter().filter(|column| {
        matches!((&column.origin, is_key), (ColumnOrigin::Key(_), true) | (ColumnOrigin::Value(_), false))
    });
    let fields: Vec<_> = columns.map(|column| (column.name.clone(), column.data_type.clone())).collect();
    let (oddity, mut bytes) = (samples.pick(&[4, 1000]), Vec::new());
    match (format, fields.as_slice()) {
        _ if samples.one_in(20) => return None,
        (Format::Json, [(_, of)]) if is_unwrapped => bytes = json(samples, of, source.timestamps, oddity).into(),
        (Format::Json, _) => bytes = json(samples, &Type::Struct(fields), source.timestamps, oddity).into(),
        _ => {
            let values: Vec<_> = fields.iter().map(|(_, of)| samples.value(of)).collect();
            crate::encode(&fields, &values, format, source.timestamps, &mut bytes);
        }
    }
    Some(mutate(samples, bytes))
}

fn mutate(samples: &mut Samples, mut bytes: Vec<u8>) -> Vec<u8> {
    let (at, byte) = (samples.below(bytes.len() + 1), samples.pick(b"\0\x0c \"\\,:{}[]-.e019\x80\xff"));
    match samples.below(24) {
        0 if at < bytes.len() => bytes[at] = byte,
        1 if at < bytes.len() => drop(bytes.remove(at)),
        2 => bytes.insert(at, byte),
        3 => bytes.truncate(at),
        _ => {}
    }
    bytes
}

fn with_record<T>(key: Option<&[u8]>, value: Option<&[u8]>, read: impl FnOnce(&RecordRef<'_>) -> T) -> T {
    let header =
        |name, value: Option<&'static str>| Header { key: Str::from_static(name), value: value.map(Into::into) };
    let mut builder = Builder::new(Compression::None, None);
    builder.push(5, key, value, &[header("h", Some("one")), header("n", None), header("h", Some("four"))]);
    let records = records::records(&builder.finish().unwrap(), usize::MAX).unwrap();
    read(&records.refs().next().unwrap().unwrap())
}

fn decode(decoder: &mut RowDecoder, record: &RecordRef<'_>) -> Result<Vec<Vec<u8>>, DecodeError> {
    let mut out = Batch::new(0);
    decoder.decode(record, 7, &mut out)?;
    Ok((0..out.pending().arity()).map(|column| out.pending().field(column).to_vec()).collect())
}

#[test]
fn rows_and_errors_equal_those_of_the_general_decoder() {
    let (mut valid, mut direct) = (0, 0);
    for seed in leat_tests::tier::seeds(6_400) {
        let samples = &mut Samples(seed);
        let source = source(samples);
        let Ok(mut decoder) = RowDecoder::new(&source, &Schemas::default(), 3, false, &Warnings::default()) else {
            continue;
        };
        let mut general = RowDecoder::new(&source, &Schemas::default(), 3, true, &Warnings::default()).unwrap();
        assert!(general.direct.is_none());
        for _ in 0..8 {
            let (key, value) = (part(samples, &source, true), part(samples, &source, false));
            with_record(key.as_deref(), value.as_deref(), |record| {
                let expected = decode(&mut general, record);
                let text = String::from_utf8_lossy(record.value.unwrap_or_default());
                assert_eq!(decode(&mut decoder, record), expected, "seed {seed}: {text} as {:?}", source.columns);
                // Whatever follows the value in its batch has no effect.
                let ending = samples.pick(&["", " ", "1", ".5", "\"", "\"}", "}", "}}", "]", "ull}", "null", "{}"]);
                let padded = [record.value.unwrap_or_default(), ending.as_bytes(), &[b' '; 80]].concat();
                let followed = RecordRef { from_value: &padded, ..*record };
                assert_eq!(decode(&mut decoder, &followed), expected, "seed {seed}: {text} before {ending}");
                valid += usize::from(expected.is_ok());
                direct += usize::from(decoder.decode_directly(record, 7, &mut Batch::new(0)).is_some());
            });
        }
    }
    assert!(direct > valid * 3 / 4, "only {direct} of {valid} valid records were decoded directly");
}

#[test]
fn nested_json_in_any_order_and_case_needs_no_general_decoder() {
    let fields = [("ID", Type::BigInt), ("TAGS", Type::string_keyed_map(Type::String)), ("AT", Type::Timestamp)];
    let bid = Type::Struct(fields.map(|(name, of)| (name.to_owned(), of)).into());
    let source = crate::tests::source(Format::Json, TimestampFormat::Sql, &[("BID", bid, ColumnOrigin::Value(0))]);
    let mut decoder = RowDecoder::new(
        &Source { case_insensitive_fields: true, ..source },
        &Schemas::default(),
        0,
        false,
        &Warnings::default(),
    )
    .unwrap();
    let text = br#"{"x":[{"y":1e5}],"bid":{"at":"1970-01-01 00:00:01.5","z":"\n","tags":{"b":"\u00e9","a":1.10}}}"#;
    let tags = Value::Map([("a".into(), Value::string("1.10")), ("b".into(), Value::string("é"))].into());
    for _ in 0..2 {
        let mut out = Batch::new(1);
        assert_eq!(with_record(None, Some(text), |record| decoder.decode_directly(record, 0, &mut out)), Some(()));
        assert_eq!(out.pending().value(0), Value::Struct([Value::Null, tags.clone(), Value::Int(1_500)].into()));
    }
}

#[test]
fn deep_nesting_in_an_unused_field_is_left_to_the_general_decoder() {
    let source = crate::tests::source(Format::Json, TimestampFormat::Sql, &[]);
    let text = format!("{{\"x\":{}{}}}", "[".repeat(100_000), "]".repeat(100_000));
    let mut decoder = RowDecoder::new(&source, &Schemas::default(), 0, false, &Warnings::default()).unwrap();
    assert_eq!(with_record(None, Some(text.as_bytes()), |record| decode(&mut decoder, record)), Ok(Vec::new()));
}

/// Compares the rows of chunks with the general decoder's, and returns their number.
fn check_chunks(source: &Source, builder: Builder, seed: u64) -> usize {
    let warnings = [Warnings::default(), Warnings::default()];
    let new = |at: usize| RowDecoder::new(source, &Schemas::default(), 3, at == 1, &warnings[at]);
    let (Ok(mut decoder), Ok(mut general)) = (new(0), new(1)) else { return 0 };
    let records = records::records(&builder.finish().unwrap(), usize::MAX).unwrap();
    let (mut ahead, mut chunk, mut refs, mut count) = (records.clone(), Chunk::default(), records.refs(), 0);
    loop {
        warnings[0].next_record();
        let before = warnings[0].counts();
        decoder.decode_chunk(&mut ahead, 0, 8, &mut chunk);
        assert_eq!(warnings[0].counts(), before, "seed {seed}");
        if chunk.record_count() == 0 {
            return count;
        }
        for index in 0..chunk.record_count() {
            let (record, mut out) = (refs.next().unwrap().unwrap(), Batch::new(0));
            if chunk
                .decoded(index)
                .and_then(|_| decoder.push_decoded(&mut chunk, records.body(), index, 7, &mut out))
                .is_none()
            {
                _ = decode(&mut decoder, &record);
                continue;
            }
            let row: Vec<_> = (0..out.pending().arity()).map(|column| out.pending().field(column).to_vec()).collect();
            assert_eq!(Ok(row), decode(&mut general, &record), "seed {seed}: {}", record.value.unwrap().escape_ascii());
            count += 1;
        }
    }
}

#[test]
fn json_in_lockstep_gives_the_rows_of_the_general_decoder() {
    let (mut batches, mut rows) = (0, 0);
    for seed in leat_tests::tier::seeds(3_200) {
        let samples = &mut Samples(seed);
        let mut source = Source { value_format: Format::Json, ..source(samples) };
        let mut builder = Builder::new(Compression::None, None);
        let mut value = None;
        for _ in 0..32 {
            if value.is_none() || samples.one_in(8) {
                value = part(samples, &source, false);
            }
            let (key, value) = (part(samples, &source, true), value.clone().map(|it| mutate(samples, it)));
            builder.push(5, key.as_deref(), value.as_deref(), &[]);
        }
        source.columns.retain(|_| !samples.one_in(4));
        (batches, rows) = (batches + 1, rows + check_chunks(&source, builder, seed));
    }
    assert!(rows > batches, "only {rows} rows of {batches} batches were decoded in lockstep");
}

#[test]
fn avro_and_protobuf_in_lockstep_give_the_rows_of_the_general_decoder() {
    let types = [Type::BigInt, Type::Integer, Type::Double, Type::String, Type::Boolean, Type::Bytes];
    for seed in leat_tests::tier::seeds(1_600) {
        let samples = &mut Samples(seed);
        let format = SchemaFormat {
            encoding: samples.pick(&[Encoding::Avro, Encoding::Protobuf]),
            is_framed: false,
            conventions: Conventions::Ksql,
            protobuf_nulls: samples.pick(&[ProtobufNulls::Default, ProtobufNulls::Optional]),
            resolves: false,
        };
        let fields: Vec<_> = (0..=samples.below(18)).map(|at| (format!("c{at}"), samples.pick(&types))).collect();
        let (mapping, logical) = (format.mapping(false, true), leat_values::logical::logical_types(&fields));
        let is_avro = format.encoding == Encoding::Avro;
        let text =
            if is_avro { avro::derive(&logical, None, mapping) } else { protobuf::derive(&logical, None, mapping) };
        let text = text.unwrap();
        let schema = leat_schema::Schema::parse(format.schema_type(), &text, &[]).unwrap();
        let mut builder = Builder::new(Compression::None, None);
        for _ in 0..32 {
            let row = leat_samples::batch_of(&Vec::from_iter(fields.iter().map(|it| samples.value(&it.1))));
            let (row, mut out) =
                (Vec::from_iter((0..fields.len()).map(|at| row.get(0).unwrap().0.field(at))), Vec::new());
            match &schema {
                leat_schema::Schema::Avro(it) => avro::Writer::new(it, &fields, mapping, &Warnings::default())
                    .unwrap()
                    .write(&row, &mut out)
                    .unwrap(),
                leat_schema::Schema::Protobuf(it) => {
                    protobuf::Writer::new(it, &[0], &fields, mapping).unwrap().write(&row, &mut out).unwrap()
                }
                _ => unreachable!(),
            }
            let value = out.repeat(1 + usize::from(samples.one_in(16)));
            builder.push(5, None, Some(&mutate(samples, value)), &[]);
        }
        let mut columns = Vec::from_iter(
            fields.iter().zip(0..).map(|(it, at)| (it.0.as_str(), it.1.clone(), ColumnOrigin::Value(at))),
        );
        columns.retain(|_| samples.one_in(2));
        shuffle(samples, &mut columns);
        let mut source = crate::tests::source(Format::Schema(format), TimestampFormat::Number, &columns);
        source.schemas.value.text = Some(text);
        // Without columns, an Avro record is skipped as one nested value.
        assert_eq!(check_chunks(&source, builder, seed) == 0, is_avro && columns.is_empty(), "seed {seed}");
    }
}

#[test]
fn long_doubles_round_as_in_the_general_decoder() {
    let source =
        crate::tests::source(Format::Json, TimestampFormat::Sql, &[("x", Type::Double, ColumnOrigin::Value(0))]);
    let new = |is_general| RowDecoder::new(&source, &Schemas::default(), 0, is_general, &Warnings::default()).unwrap();
    let (mut direct, mut general) = (new(false), new(true));
    for seed in leat_tests::tier::seeds(3_200) {
        let samples = &mut Samples(seed);
        // From 2^52 on, the doubles are the integers, so these are at or next to a tie.
        let (integer, zeros) = ((1_u64 << 52) + samples.below(1 << 30) as u64, "0".repeat(samples.below(40)));
        let exponent = samples.below(660) as i64 - 350;
        for fraction in [
            format!("5{zeros}"),
            format!("5{zeros}1"),
            format!("4{}", zeros.replace('0', "9")),
            format!("5e{exponent}"),
        ] {
            let text = format!("{{\"x\":{integer}.{fraction}}}");
            with_record(None, Some(text.as_bytes()), |it| {
                assert_eq!(decode(&mut direct, it), decode(&mut general, it), "{text}")
            });
        }
    }
}

#[test]
fn a_decimal_with_too_many_places_is_rounded_only_under_the_rules_of_flink() {
    let columns = [("x", Type::Decimal(4, 2), ColumnOrigin::Value(0))];
    for (casts, exact_numbers, rounds) in
        [(CastRules::Ksql, false, false), (CastRules::Flink, true, false), (CastRules::Flink, false, true)]
    {
        let source =
            Source { casts, exact_numbers, ..crate::tests::source(Format::Json, TimestampFormat::Sql, &columns) };
        let mut decoder = RowDecoder::new(&source, &Schemas::default(), 0, false, &Warnings::default()).unwrap();
        let mut read = |number: &str| {
            with_record(None, Some(format!("{{\"x\":{number}}}").as_bytes()), |it| decode(&mut decoder, it)).ok()
        };
        let exact = read("1.24").unwrap();
        assert_eq!(read("1.2400").as_ref(), Some(&exact));
        assert_eq!(read("1.239"), rounds.then_some(exact), "{casts:?}");
    }
}
