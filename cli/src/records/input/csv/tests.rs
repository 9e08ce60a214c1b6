use super::super::tests::{all, input_record, options, values, warnings};
use super::super::{CsvOptions, Format};
use super::*;

const FLIGHTS: &[u8] = b"carrier,flight,tail,at\nUA,1545,N14228,2013-01-15T13:00Z\n9E,007,,1358254800000\n";

fn csv() -> Options {
    options(Format::Csv)
}

#[test]
fn a_row_is_an_object_and_columns_give_key_and_timestamp() {
    let read = all(FLIGHTS, Options { key: Some("carrier".into()), timestamp: Some("at".into()), ..csv() });
    let at = Some(1_358_254_800_000);
    let first = r#"{"carrier":"UA","flight":1545,"tail":"N14228","at":"2013-01-15T13:00Z"}"#;
    let second = r#"{"carrier":"9E","flight":"007","tail":null,"at":1358254800000}"#;
    assert_eq!(
        read,
        [
            Ok((2, InputRecord { timestamp: at, ..input_record(Some("UA"), Some(first)) })),
            Ok((3, InputRecord { timestamp: at, ..input_record(Some("9E"), Some(second)) })),
        ]
    );
}

#[test]
fn options_change_delimiter_null_and_types() {
    let read = all(
        b"a;b;\"c \"\"d\"\"\"\n1;NA;\"x\ny\"\n",
        Options {
            csv: CsvOptions { csv_delimiter: Some(b';'), ..CsvOptions::default() },
            all_strings: true,
            null_text: Some("NA".into()),
            ..csv()
        },
    );
    assert_eq!(read, [Ok((2, input_record(None, Some(r#"{"a":"1","b":null,"c \"d\"":"x\ny"}"#))))]);
}

#[test]
fn csv_dialects_yield_the_same_records() {
    for input in [
        &b"id,name,price\n1,\"Lee, Jin\",12.50\n2,Ann,7\n"[..],
        b"\xef\xbb\xbfid,name,price\r\n1,\"Lee, Jin\",12.50\r\n2,Ann,7\r\n",
        b"id,name,price\r1,\"Lee, Jin\",12.50\r2,Ann,7",
        b"id;name;price\n1;Lee, Jin;12.50\n2;Ann;7\n",
        b"id\tname\tprice\n1\tLee, Jin\t12.50\n2\tAnn\t7\n",
        b"id, name, price\n1, \"Lee, Jin\", 12.50\n2, Ann , 7\n",
        b"\"id\",\"name\",\"price\"\n\"1\",\"Lee, Jin\",\"12.50\"\n\"2\",\"Ann\",\"7\"\n",
        b"sep=,\nid,name,price\n1,\"Lee, Jin\",12.50\n2,Ann,7\n",
        b"Prices of May,,\n,,\nid,name,price\n1,\"Lee, Jin\",12.50\n,,\n   \n2,Ann,7\n,,\n\n",
        b"id,name,price,\n1,\"Lee, Jin\",12.50,\n2,Ann,7,\n",
        b"id,name,price\n1,\"Lee, Jin\",12.50\n2,Ann,7,,\n",
        b"```csv\nid,name,price\n1,\"Lee, Jin\",12.50\n2,Ann,7\n```\n",
    ] {
        let read = values(input, csv());
        let expected = [r#"{"id":1,"name":"Lee, Jin","price":12.50}"#, r#"{"id":2,"name":"Ann","price":7}"#];
        assert_eq!(read, expected, "{}", String::from_utf8_lossy(input));
    }
}

#[test]
fn long_digit_sequences_stay_strings() {
    let read = values(b"iccid,mb\n89014103211118510720,5\n89014103211118510721,7\n", csv());
    assert_eq!(read, [r#"{"iccid":"89014103211118510720","mb":5}"#, r#"{"iccid":"89014103211118510721","mb":7}"#]);
}

#[test]
fn column_names_match_ignoring_case_and_punctuation() {
    let read = |name: &str| all(b"Order No,order\nA,B\n", Options { key: Some(name.into()), ..csv() })[0].clone();
    assert_eq!(read("order_no").unwrap().1.key.as_deref(), Some(&b"A"[..]));
    assert_eq!(read("ORDER").unwrap().1.key.as_deref(), Some(&b"B"[..]));
    assert!(read("no").is_err());
}

#[test]
fn errors_give_location_and_reason() {
    let last_error = |input: &'static [u8], options| values(input, options).pop().unwrap();
    let with_columns = |key: &str, timestamp: Option<&str>| Options {
        key: Some(key.into()),
        timestamp: timestamp.map(str::to_owned),
        ..csv()
    };
    for (error, expected) in [
        (
            last_error(FLIGHTS, with_columns("carier", None)),
            "FILE, line 1: no column `carier`: the columns are carrier, flight, tail, at",
        ),
        (last_error(b"a,b\n1,2\n3\n", csv()), "FILE, line 3: 1 cells, and 2 columns in the header"),
        (last_error(b"a,b\n1,2\n3,4,5\n", csv()), "FILE, line 3: 3 cells, and 2 columns"),
        (
            last_error(b"a,at\n1,noon\n", with_columns("a", Some("at"))),
            "FILE, line 2, column at: the timestamp: `noon` is not a time",
        ),
        (last_error(b"id,amount,amount\n1,5,7\n", csv()), "FILE, line 1, column amount: two columns have this name"),
        (
            last_error(b"a,b\n1,\"x\n2,y\n", csv()),
            "FILE, line 2, column 2: the quote that opens this cell is not closed",
        ),
        (
            last_error(b"a,b\n1,Zo\xeb\n", csv()),
            "FILE, line 2, column 2: the byte EB after \"Zo\" is not UTF-8: --encoding",
        ),
        (last_error(b"", csv()), "FILE: the input is empty"),
        (last_error(b"\n\n", with_columns("a", None)), "FILE: the input is empty"),
    ] {
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn numbers_with_commas_are_rejected_without_a_decimal_mark() {
    let input = b"a;b;c\n1,234;12,5;1,2,3\n5;7;x\n";
    let reported = warnings(input, csv());
    assert_eq!(reported.iter().map(|warning| warning.is_fatal).collect::<Vec<_>>(), [true, true]);
    assert!(
        reported[1]
            .detail
            .describe("FILE")
            .starts_with("FILE, line 2, column b: the comma of `12,5` may be a decimal mark")
    );
    let comma = values(input, Options { decimal: Some(','), ..csv() });
    assert_eq!(comma[0], r#"{"a":1.234,"b":12.5,"c":"1,2,3"}"#);
}

#[test]
fn text_among_numbers_is_reported() {
    let messages =
        |input| warnings(input, csv()).iter().map(|warning| warning.detail.describe("FILE")).collect::<Vec<_>>();
    let zip = messages(b"zip,city\n90210,Beverly Hills\n02134,Boston\n");
    assert!(zip[0].starts_with("FILE, line 3, column zip: `02134` becomes a string"), "{zip:?}");
    let price = messages(b"a,price\nx,$5.00\ny,$7.50\n");
    assert_eq!(price, ["FILE, line 2, column price: `$5.00` becomes a string, because the number has a unit"]);
    let total = messages(b"shop,sold\nA,5\nB,7\nTotal,12\n");
    assert_eq!(total, ["FILE, line 4: this row of totals becomes a record like the others"]);
    assert_eq!(messages(b"a,b\n"), ["FILE, line 1: there is no row below the header"]);
    assert!(messages(b"a,b\n1,x\n2,y\n").is_empty());
}
