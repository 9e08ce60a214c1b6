use std::sync::Arc;

use arrow_array::{ArrayRef, Float32Array, RecordBatch, StringArray};
use parquet::arrow::ArrowWriter;
use parquet::file::properties::WriterProperties;

use super::super::TableOptions;
use super::super::tests::try_load;

/// Written by `fixtures/make.py`.
const DICTIONARY: &[u8] = include_bytes!("../../../../../fixtures/dictionary.parquet");
const DELTAS: &[u8] = include_bytes!("../../../../../fixtures/deltas.parquet");

#[test]
fn every_encoding_yields_the_same_rows() {
    let expected = [
        concat!(
            r#"{"id":1,"count":4294967295,"name":"Zoë","ok":true,"rain":0.0,"price":12.50,"day":"1969-12-31","#,
            r#""at":"2013-01-15T13:00:00.25","tags":[[1],[]],"place":{"x":1,"names":["a",null]},"map":{"k":1}}"#
        ),
        concat!(
            r#"{"id":-2,"count":null,"name":"Zoo","ok":null,"rain":1.5,"price":-0.05,"day":"9999-12-31","#,
            r#""at":null,"tags":[],"place":null,"map":{}}"#
        ),
        concat!(
            r#"{"id":2147483647,"count":0,"name":null,"ok":false,"rain":"NaN","price":null,"day":null,"#,
            r#""at":"2013-01-15T13:00:00.25","tags":null,"place":{"x":null,"names":null},"map":null}"#
        ),
    ];
    for file in [DICTIONARY, DELTAS] {
        let loaded = try_load("FILE", file, TableOptions::default()).unwrap();
        assert_eq!(loaded.records, expected);
        let columns = "id INTEGER, count INTEGER UNSIGNED, name VARCHAR, ok BOOLEAN, rain DOUBLE, price DECIMAL(20, 2), \
                       day DATE, at TIMESTAMP(6) WITHOUT TIME ZONE, tags ARRAY, place STRUCT, map MAP";
        assert_eq!((loaded.columns.as_str(), loaded.notes.as_str()), (columns, "Parquet"));
    }
}

#[test]
fn values_stay_in_their_rows_across_batches_and_pages() {
    let names: Vec<_> = (0..1_000_usize).map(|row| (row % 7 > 0).then(|| "é".repeat(row % 150))).collect();
    let column: ArrayRef = Arc::new(StringArray::from(names.clone()));
    let batch = RecordBatch::try_from_iter([("name", column)]).unwrap();
    let properties = WriterProperties::builder().set_write_batch_size(100).set_data_page_row_count_limit(300);
    let mut writer = ArrowWriter::try_new(Vec::new(), batch.schema(), Some(properties.build())).unwrap();
    writer.write(&batch).unwrap();
    let file: Vec<u8> = writer.into_inner().unwrap();
    let expected: Vec<_> = names.iter().map(|name| serde_json::json!({ "name": name }).to_string()).collect();
    assert_eq!(try_load("FILE", &file, TableOptions::default()).unwrap().records, expected);
}

#[test]
fn a_float_has_the_digits_that_sql_reads_from_other_formats() {
    let column: ArrayRef = Arc::new(Float32Array::from(vec![2_207_537.0 + 0.25, 19.99, -0.0, 1e-7, f32::MAX]));
    let batch = RecordBatch::try_from_iter([("x", column)]).unwrap();
    let mut writer = ArrowWriter::try_new(Vec::new(), batch.schema(), None).unwrap();
    writer.write(&batch).unwrap();
    let file: Vec<u8> = writer.into_inner().unwrap();
    for (keeps_released_forms, tie) in [(false, "2207537.2"), (true, "2207537.3")] {
        let loaded = try_load("FILE", &file, TableOptions { keeps_released_forms, ..TableOptions::default() }).unwrap();
        assert_eq!(loaded.records, [tie, "19.99", "-0.0", "1e-7", "3.4028235e38"].map(|x| format!(r#"{{"x":{x}}}"#)));
    }
}

#[test]
fn an_option_can_name_a_key_of_a_map() {
    let options = TableOptions { key: Some("map.k".to_owned()), ..TableOptions::default() };
    let loaded = try_load("FILE", DELTAS, options).unwrap();
    assert!(loaded.columns.ends_with("map STRUCT") && loaded.records[0].ends_with(r#"{"k":1}}"#), "{loaded:?}");
}

#[test]
fn a_truncated_file_and_a_damaged_page_are_reported() {
    let error = try_load("FILE", &DELTAS[..DELTAS.len() - 1], TableOptions::default()).unwrap_err();
    assert!(error.contains("is the file truncated?"), "{error}");
    let mut damaged = DICTIONARY.to_vec();
    let count = damaged.windows(4).position(|bytes| bytes == [0xff; 4]).unwrap();
    damaged[count] = 0;
    let error = try_load("FILE", &damaged, TableOptions::default()).unwrap_err();
    assert!(error.contains("checksum mismatch"), "{error}");
}

#[test]
fn no_damaged_byte_causes_a_panic() {
    let mut rejected = 0;
    for index in 4..DELTAS.len() {
        let mut damaged = DELTAS.to_vec();
        damaged[index] ^= [0xff, 0x01, 0x80][index % 3];
        rejected += usize::from(try_load("FILE", &damaged, TableOptions::default()).is_err());
    }
    assert!(rejected > DELTAS.len() / 4, "{rejected}");
}

/// A field of a Thrift struct, with its id in full.
fn field(kind: u8, id: u8, value: &[u8]) -> Vec<u8> {
    [&[kind, id * 2], value].concat()
}

fn varint(mut rest: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    while rest >= 0x80 {
        bytes.push(rest.to_le_bytes()[0] | 0x80);
        rest >>= 7;
    }
    bytes.push(rest.to_le_bytes()[0]);
    bytes
}

fn int(id: u8, value: u64) -> Vec<u8> {
    field(5, id, &varint(value * 2))
}

fn long(id: u8, value: u64) -> Vec<u8> {
    field(6, id, &varint(value * 2))
}

fn record(fields: &[Vec<u8>]) -> Vec<u8> {
    [fields.concat(), vec![0]].concat()
}

fn list(id: u8, records: &[Vec<u8>]) -> Vec<u8> {
    field(9, id, &[vec![0xfc], varint(records.len() as u64), records.concat()].concat())
}

/// A file with one column and one page. The numbers are those of `parquet.thrift`.
#[derive(Default)]
struct File {
    /// The physical and the converted type.
    types: [u64; 2],
    /// Those of the footer, the row group and the page.
    counts: [u64; 3],
    repetition: u64,
    enclosing_groups: usize,
    encoding: u64,
    codec: u64,
    declared_size: Option<u64>,
    body: Vec<u8>,
}

impl File {
    fn of(types: [u64; 2], body: &[u8]) -> File {
        File { types, counts: [1; 3], body: body.to_vec(), ..File::default() }
    }

    fn load(&self) -> Result<Vec<String>, String> {
        let (types, counts, size) = (self.types, self.counts, self.body.len() as u64);
        let page = field(12, 5, &record(&[int(1, counts[2]), int(2, self.encoding), int(3, 3), int(4, 3)]));
        let header = record(&[int(1, 0), int(2, self.declared_size.unwrap_or(size)), int(3, size), page]);
        let name = || field(8, 4, b"\x01v");
        let mut schema = vec![record(&[int(3, 0), name(), int(5, 1)]); self.enclosing_groups + 1];
        schema.push(record(&[int(1, types[0]), int(2, 12), int(3, self.repetition), name(), int(6, types[1])]));
        let format = [int(1, types[0]), field(9, 2, &[0x15, 0]), int(4, self.codec)].concat();
        // Dremio has a list where the format now has an integer.
        let extension = list(15, &[record(&[int(1, 1)])]);
        let column = record(&[format, long(5, counts[1]), long(6, size), long(7, size), long(9, 4), extension]);
        let chunk = record(&[long(2, 0), field(12, 3, &column)]);
        let group = record(&[list(1, &[chunk]), long(2, size), long(3, counts[1])]);
        let footer = record(&[int(1, 1), list(2, &schema), long(3, counts[0]), list(4, &[group])]);
        let length = u32::try_from(footer.len()).unwrap().to_le_bytes();
        let bytes = [b"PAR1", &header[..], &self.body, &footer, &length, b"PAR1"].concat();
        try_load("a.parquet", &bytes, TableOptions::default()).map(|loaded| loaded.records)
    }
}

#[test]
fn sizes_that_disagree_or_are_excessive_are_rejected() {
    let integers = || File { counts: [3; 3], ..File::of([1, 17], &[0; 12]) };
    assert_eq!(integers().load().unwrap().len(), 3);
    let mut gzip = Vec::new();
    let mut encoder = flate2::read::GzEncoder::new(&[0_u8; 9_000][..], flate2::Compression::fast());
    std::io::copy(&mut encoder, &mut gzip).unwrap();
    let long_run = [vec![5, 0, 0, 0], varint(16_000_000), vec![1]].concat();
    let many_lengths = [varint(128), varint(4), varint(1 << 40), vec![0]].concat();
    for (file, reason) in [
        (File { counts: [3, 2, 2], ..integers() }, "that the footer declares"),
        (File { counts: [2, 2, 3], ..integers() }, "more values than its column"),
        (File { counts: [1 << 60; 3], ..integers() }, "100,000 values for each"),
        (File { enclosing_groups: 50_000, ..integers() }, "64 levels"),
        (File { codec: 1, declared_size: Some(1 << 30), ..integers() }, "256 MiB for a page"),
        (File { codec: 2, declared_size: Some(12), body: gzip, ..integers() }, "larger than its header"),
        (File { repetition: 2, counts: [8_000_000; 3], body: long_run.repeat(2), ..integers() }, "for a row"),
        (File { encoding: 6, ..File::of([6, 0], &many_lengths) }, "lengths"),
    ] {
        let error = file.load().unwrap_err();
        assert!(error.contains(reason), "{reason}: {error}");
    }
}

#[test]
fn values_keep_their_meaning() {
    let interval = |months: u32| [months, 2, 3_500].map(u32::to_le_bytes).concat();
    for (file, value) in [
        (File::of([1, 7], &86_400_000_u32.to_le_bytes()), r#""24:00:00""#),
        (File::of([7, 21], &interval(1)), r#""P1M2DT3.500S""#),
        (File::of([7, 21], &interval(0)), "172803500"),
        (File::of([2, 14], &[0xff; 8]), "18446744073709551615"),
        (File::of([6, 0], b"\x06\0\0\x001/2/03"), r#""1/2/03""#),
    ] {
        assert_eq!(file.load().unwrap(), [format!(r#"{{"v":{value}}}"#)]);
    }
}

#[test]
fn deltas_that_were_calculated_in_64_bits_wrap() {
    let zigzag = |number: i64| varint(((number << 1) ^ (number >> 63)).cast_unsigned());
    for (converted_type, low, high) in [(13, 1_i64, 4_294_967_295_i64), (17, -2_147_483_648, 2_147_483_647)] {
        let mut packed = (u128::from(high.abs_diff(low) * 2) << 33).to_le_bytes().to_vec();
        packed.resize(32 * 33 / 8, 0);
        let body = [varint(128), vec![4, 3], zigzag(high), zigzag(low - high), vec![33, 99, 0, 0], packed].concat();
        let file = File { counts: [3; 3], encoding: 5, ..File::of([1, converted_type], &body) };
        assert_eq!(file.load().unwrap(), [high, low, high].map(|value| format!(r#"{{"v":{value}}}"#)));
    }
}
