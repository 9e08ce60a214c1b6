//! `leat schema`, and the schemas of `leat produce` and `leat consume`. Each test has its own
//! brokers, because it depends on the ids that they assign.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::leat::{command, leat_in};
use crate::harness::{Broker, CommandOutput, Process, free_port, test_broker, wait_until};

const ORDER: &str = r#"{"type":"record","name":"Order","fields":[
    {"name":"code","type":"string"},{"name":"count","type":"int"},
    {"name":"note","type":["null","string"],"default":null}]}"#;

const FILES: [(&str, &str); 8] = [
    ("order.avsc", ORDER),
    ("id.avsc", r#""long""#),
    ("name.avsc", r#""string""#),
    (
        "price.avsc",
        r#"{"type":"record","name":"Price","fields":[{"name":"code","type":"string"},
            {"name":"size","type":["long","string"]},
            {"name":"amount","type":{"type":"bytes","logicalType":"decimal","precision":9,"scale":3}}]}"#,
    ),
    ("key.proto", r#"syntax = "proto3"; message Key { string code = 1; }"#),
    (
        "order.proto",
        r#"syntax = "proto3"; import "key.proto"; message Other { Key key = 1; }
           message Order { string code = 1; int32 count = 2; optional string note = 3; }"#,
    ),
    (
        "order.json",
        r#"{"type":"object","properties":{"code":{"type":"string"},"count":{"type":"integer"},"note":{"type":"string"}}}"#,
    ),
    ("orders.csv", "code,count,note\n007,2,fragile\n008,3,\n"),
];

/// A broker, and a directory with [`FILES`] in which commands run.
struct Fixture {
    broker: Broker,
    directory: TempDir,
}

impl Fixture {
    fn start() -> Fixture {
        let fixture = Fixture { broker: test_broker(&[]), directory: tempfile::tempdir().unwrap() };
        FILES.iter().for_each(|(name, text)| fixture.write(name, text));
        fixture
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.directory.path().join(name), text).unwrap();
    }

    fn url(&self) -> String {
        format!("http://{}", self.broker.http_addresses()[0])
    }

    fn run(&self, args: &str) -> CommandOutput {
        leat_in(self.directory.path(), &format!("{args} -b {}", self.broker.bootstrap()))
    }

    #[track_caller]
    fn json(&self, args: &str) -> Vec<Value> {
        json_lines(&self.run(args).ok())
    }

    /// Creates a topic and produces `text` to it.
    fn produce(&self, topic: &str, options: &str, text: &str) -> CommandOutput {
        self.run(&format!("topic create {topic} --partitions 1")).ok();
        self.write("input", text);
        self.run(&format!("produce {topic} input {options}"))
    }

    /// The decoded key and value of each record.
    #[track_caller]
    fn decoded(&self, topic: &str) -> Vec<Value> {
        let records = self.json(&format!("consume {topic} -e --json --decode --decode-key"));
        records.iter().map(|record| json!([record["key"], record["value"]])).collect()
    }
}

fn json_lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn subjects_are_registered_checked_configured_and_deleted() {
    let fixture = Fixture::start();
    assert!(fixture.run("schema check a/b order.avsc").failed(4).contains("nothing was compared"));
    assert_eq!(fixture.json("schema check a/b order.avsc --allow-new --json")[0]["new"], true);
    assert_eq!(fixture.run("schema register a/b order.avsc").ok(), "a/b version 1 has schema id 1\n");
    assert_eq!(fixture.run("schema check a/b order.avsc").ok(), "the schema is compatible with a/b\n");
    assert_eq!(fixture.json("schema show a/b")[0]["name"], "Order");
    assert_eq!(fixture.json("schema show --id 1 --json")[0]["type"], "AVRO");
    fixture.run("schema show --id 9").failed(4);
    let mut completion = command(&["--", "leat", "schema", "show", "-b", &fixture.broker.bootstrap(), "a"]);
    completion.env("_LEAT_COMPLETE", "fish");
    // A completion gives up after a second, which a busy broker may need.
    wait_until("the subject is completed", || completion.output().unwrap().stdout == b"a/b\n");

    fixture.write("next.json", &ORDER.replace(r#""int""#, r#""boolean""#));
    let checked = fixture.run("schema check a/b next.json");
    assert!(checked.code == 1 && checked.out.contains("count"), "{checked:?}");
    assert!(fixture.run("schema register a/b next.json").failed(1).contains("count"));
    assert_eq!(fixture.run("schema compatibility a/b --set none").ok(), "NONE\n");
    assert_eq!(fixture.run("schema mode a/b --set readonly").ok(), "READONLY\n");
    assert!(fixture.run("schema register a/b next.json").failed(1).contains("42205"));
    assert_eq!(fixture.run("schema mode a/b --reset").ok(), "READWRITE\n");
    assert_eq!(
        fixture.json("schema register a/b next.json --json"),
        [json!({"subject": "a/b", "version": 2, "id": 2})]
    );
    assert_eq!(fixture.run("schema compatibility a/b --reset").ok(), "BACKWARD\n");

    assert_eq!(fixture.run("schema delete a/b --version 2").ok(), "a/b version 2 soft-deleted\n");
    let row = |version, deleted| json!({"subject": "a/b", "version": version, "id": version, "type": "AVRO", "deleted": deleted});
    assert_eq!(fixture.json("schema list --json"), [row(1, false)]);
    assert_eq!(fixture.json("schema list a/b --deleted --json"), [row(1, false), row(2, true)]);
    fixture.run("schema delete a/b --version 2 --permanent").ok();
    assert_eq!(fixture.run("schema delete a/b --permanent").ok(), "a/b version 1 permanently deleted\n");
    assert_eq!(fixture.run("schema list --deleted --json").ok(), "");
    fixture.run("schema delete a/b --permanent").failed(4);
}

#[test]
fn every_input_is_encoded_and_decoded_in_every_format() {
    let fixture = Fixture::start();
    for args in
        ["key key.proto", "id id.avsc", "name name.avsc", "price price.avsc", "avro order.avsc", "json order.json"]
    {
        fixture.run(&format!("schema register {args}")).ok();
    }
    fixture.run("schema register protobuf order.proto --reference key.proto=key").ok();
    for (topic, schema) in [("avro", "avro"), ("json", "json"), ("protobuf", "protobuf --message Order")] {
        let options = format!("--input csv --subject {schema} --key code --key-subject key");
        fixture.produce(topic, &options, FILES[7].1).ok();
        let records = fixture.decoded(topic);
        assert_eq!(records[0], json!([{"code": "007"}, {"code": "007", "count": 2, "note": "fragile"}]), "{topic}");
        assert_eq!((&records[1][1]["count"], &records[1][1]["note"]), (&json!(3), &Value::Null), "{topic}");

        fixture.write("bad.csv", "code,count\na,1\nb,many\n");
        let error = fixture.run(&format!("produce {topic} bad.csv {options}")).failed(1);
        assert!(error.contains("line 3") && error.contains("field count") && error.contains("nothing was"), "{error}");
    }

    let order = json!({"code": "a", "count": 7, "note": null});
    fixture.produce("documents", "--input json -s avro --key count --key-subject id", &format!("{order:#}")).ok();
    assert_eq!(fixture.decoded("documents"), [json!([7, order])]);
    let lines = format!("12\t{order}\nann\tNULL\n");
    fixture.produce("keyed", "--input keyed --schema-id 5 --key-subject name --null NULL", &lines).ok();
    assert_eq!(fixture.decoded("keyed"), [json!(["12", order]), json!(["ann", null])]);
    let formatted = fixture.run("consume keyed -e --decode --decode-key --format %k=%s;").ok();
    assert_eq!(formatted, format!(r#""12"={order};"ann"=;"#));
    fixture.produce("prices", "--input csv -s price --decimal ,", "code;size;amount\n1.234;1,5;1.234\n").ok();
    let price = &fixture.json("consume prices -e --decode")[0];
    assert_eq!((price["code"].as_str(), price["amount"].as_f64()), (Some("1.234"), Some(1234.0)));
    assert!(price["size"].to_string().contains(r#""1,5""#), "{price}");

    // Decoded records can be produced again, but never by accident as plain JSON.
    let records = fixture.run("consume keyed -e --json --decode --decode-key").ok();
    assert!(fixture.produce("plain", "--input records", &records).failed(1).contains("--key-subject"));
    fixture.produce("copy", "--input records -s avro --key-subject name", &records).ok();
    let raw = |topic| fixture.run(&format!("consume {topic} -e --format %k%s"));
    let original = raw("keyed");
    assert!(original.err.contains("--decode shows") && original.err.contains("--decode-key shows"), "{original:?}");
    assert_eq!(raw("copy").ok(), original.ok());

    // Plain text, an unknown id, a truncated payload, and a value with its id in a header.
    let mixed = [
        json!({"value": "text"}),
        json!({"value": "\0\0\0\0c\0"}),
        json!({"value": "\0\0\0\0\u{3}\u{8}a"}),
        json!({"value": "\u{2}a", "headers": [{"key": "__value_schema_id", "value": "\0\0\0\0\u{3}"}]}),
    ];
    fixture.produce("mixed", "--input records", &mixed.each_ref().map(Value::to_string).join("\n")).ok();
    let output = fixture.run("consume mixed -e --json --decode");
    let records = json_lines(&output.out);
    for (offset, record) in records[..3].iter().enumerate() {
        assert!(record["value"] == mixed[offset]["value"] && record["value_error"].is_string(), "{record}");
        assert!(output.err.contains(&format!("mixed-0 at offset {offset}")), "{output:?}");
    }
    assert_eq!((&records[3]["value"], &records[3]["value_schema_id"]), (&json!("a"), &json!(3)));
    assert!(output.failed(1).contains("3 values could not be decoded"));
}

#[test]
fn ambiguous_protobuf_messages_get_one_warning() {
    let fixture = Fixture::start();
    let schema = r#"syntax = "proto3";
        message B { map<string, int32> m = 1; message X { int32 x = 1; } message Y { int32 y = 1; } }"#;
    fixture.write("b.proto", schema);
    fixture.run("schema register p-value b.proto").ok();
    // The message indexes are [0, 1].
    let line = json!({"value": "\0\0\0\0\u{1}\u{4}\0\u{2}\u{8}\u{7}"});
    fixture.produce("p", "--input records", &format!("{line}\n{line}")).ok();
    let output = fixture.run("consume p -e --decode");
    assert_eq!(output.err.matches("nested beside a map").count(), 1, "{output:?}");
}

#[test]
fn an_import_keeps_ids_and_versions_and_can_be_repeated() {
    let [source, target] = [Fixture::start(), Fixture::start()];
    for args in [
        "register gone price.avsc",
        "register z key.proto",
        "register a order.proto --reference key.proto=z",
        "compatibility b --set NONE",
        "register b id.avsc",
        "register b name.avsc",
        "register b order.avsc",
        "delete b --version 1 --permanent",
        "delete b --version 2",
        "delete gone",
        "compatibility --set FULL",
    ] {
        source.run(&format!("schema {args}")).ok();
    }
    let contents = |fixture: &Fixture| {
        let commands =
            ["list --deleted", "list b --deleted", "show a", "compatibility", "compatibility b", "mode", "mode a"];
        commands.map(|args| fixture.json(&format!("schema {args} --json")))
    };
    let import = format!("schema import {} --json", source.url());
    assert_eq!(target.json(&format!("{import} --dry-run"))[0]["imported"], 5);
    assert_eq!(target.run("schema list --deleted --json").ok(), "");
    // A killed import leaves this behind.
    target.run("schema mode a --set IMPORT").ok();
    assert_eq!(target.json(&import)[0]["imported"], 5);
    assert_eq!(contents(&target), contents(&source));

    source.run("schema register c order.json").ok();
    let again = &target.json(&import)[0];
    assert_eq!([&again["imported"], &again["existing"], &again["soft_deleted"], &again["configs"]], [1, 5, 0, 0]);

    source.run("schema compatibility b --set FORWARD").ok();
    assert!(target.run(&import).failed(1).contains("--overwrite-configs"));
    assert_eq!(target.json(&format!("{import} --overwrite-configs"))[0]["configs"], 1);
    assert_eq!(contents(&target), contents(&source));

    // Both registries now assign the same next id.
    source.write("long.avsc", r#""double""#);
    source.run("schema register d long.avsc").ok();
    source.run("schema register e order.json").ok();
    target.write("own.avsc", r#""float""#);
    target.run("schema register own own.avsc").ok();
    let error = target.run(&import).failed(1);
    assert!(error.contains("d version 1 has id 8") && error.contains("nothing was imported"), "{error}");
    target.run("schema list e").failed(4);
}

#[test]
fn the_credentials_of_a_cluster_reach_only_its_own_registry() {
    let (directory, http) = (tempfile::tempdir().unwrap(), format!("127.0.0.1:{}", free_port()));
    let mut broker =
        command(&["broker", "--data-dir", "data", "--secure", "--listen", "127.0.0.1:0", "--http-listen", &http]);
    let _broker = Process::serve(broker.current_dir(directory.path()));
    let run = |args: &str| {
        leat_in(directory.path(), &format!("schema {args} --command-config data-secure/client.properties"))
    };
    let write = |name: &str, text: &str| fs::write(directory.path().join(name), text).unwrap();
    write("id.avsc", r#""long""#);
    run("register id id.avsc").ok();
    write("anonymous", &format!("schema.registry.url=https://{http}\nssl.ca.location=data-secure/ca.pem"));
    assert!(run("list --registry-config anonymous").failed(1).contains("401"));

    // An empty registry, which reports the credentials that it receives.
    let source = TcpListener::bind("127.0.0.1:0").unwrap();
    let (url, (sender, received)) = (format!("http://{}", source.local_addr().unwrap()), std::sync::mpsc::channel());
    std::thread::spawn(move || {
        for mut stream in source.incoming().take(2).map(Result::unwrap) {
            let head = BufReader::new(&stream).lines().map(Result::unwrap).take_while(|line| !line.is_empty());
            sender.send(head.filter(|line| line.starts_with("authorization")).collect::<String>()).unwrap();
            stream.write_all(b"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 2\r\n\r\n[]").unwrap();
        }
    });
    write("source", "basic.auth.credentials.source=USER_INFO\nbasic.auth.user.info=a:b");
    run(&format!("import {url} --skip-configs")).ok();
    run(&format!("import {url} --skip-configs --source-config source")).ok();
    assert_eq!(received.iter().collect::<Vec<_>>(), ["", "authorization: Basic YTpi"]);
}
