//! The stored definitions and dependencies of statements.

use leat_metadata::record::{FeatureSet, StatementResolved, StatementStored};
use leat_metadata::{Image, Kind, LEAT_FEATURE_NAME, RESOLUTIONS_LEVEL, Record};
use leat_planner::compile::{Resolution, ResolutionError};
use leat_sql_catalog::Catalog;

const STREAM: &str = "CREATE STREAM s (n INT) WITH (kafka_topic='s', value_format='JSON');";

/// What feature level 6 stores. Lines are added, but never changed.
fn golden() -> Vec<String> {
    let lines = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/src/resolutions.jsonl"));
    lines.expect("a file").lines().map(|json| format!("\u{1}{json}")).collect()
}

fn image_at(level: u32) -> Image {
    let mut image = Image::default();
    image.apply(&Kind::FeatureSet(FeatureSet { name: LEAT_FEATURE_NAME.to_owned(), level }).into()).expect("a level");
    image
}

fn store(image: &mut Image, name: &str, text: &str, resolution: Vec<u8>) {
    let created_ms = image.statement(name).map_or(0, |old| old.created_ms + 1);
    let keeps_state = image.statement(name).is_some();
    let (name, text, resolution) = (name.to_owned(), text.to_owned(), resolution.into());
    let record =
        StatementStored { name, text, resolution, created_ms, replaces: true, keeps_state, ..Default::default() };
    image.apply(&Kind::StatementStored(Box::new(record)).into()).expect("a statement");
}

/// The catalog of a broker that starts from a snapshot.
fn start(image: &Image) -> Catalog {
    let image = Image::from_snapshot(&image.to_snapshot()).expect("a snapshot");
    Catalog::default().with_statements(image.statements().cloned().collect(), &|_| {})
}

#[test]
fn a_start_needs_no_text_for_definitions_and_dependencies() {
    let mut image = image_at(RESOLUTIONS_LEVEL);
    for (index, stored) in golden().into_iter().enumerate() {
        let resolution = Resolution::decode(stored.as_bytes()).expect(&stored);
        assert_eq!(String::from_utf8_lossy(&resolution.encode().expect(&stored)), stored);
        let name = resolution.definition.map_or_else(|| index.to_string(), |it| it.name);
        store(&mut image, &name, "this does not compile", stored.into_bytes());
    }
    let catalog = start(&image);
    assert!(catalog.visible().all(|entry| entry.error.is_none()));
    assert_eq!(catalog.definitions.get("totals").expect("a table").columns.last().expect("a column").name, "total");
    let dependents = catalog.dependents(image.statement("taps").expect("a stream"));
    assert_eq!(Vec::from_iter(dependents.iter().map(|it| it.statement.name.as_str())), ["copied", "totals"]);
}

#[test]
fn a_damaged_definition_disables_only_its_statement() {
    assert_eq!(Resolution::decode(b"\x02{}"), Err(ResolutionError::NewerVersion(2)));
    let valid = golden().remove(0);
    for damaged in [
        valid[..valid.len() / 2].to_owned(),
        valid.replace(r#""proctime_columns":[]"#, r#""proctime_columns":[99]"#),
        valid.replacen(r#""data_type":"#, &format!(r#""data_type":{}"#, r#"{"Array":"#.repeat(100_000)), 1),
    ] {
        let mut image = image_at(RESOLUTIONS_LEVEL);
        store(&mut image, "taps", "", damaged.into_bytes());
        store(&mut image, "s", STREAM, Vec::new());
        let catalog = start(&image);
        let error = catalog.find("taps").expect("a statement").error.as_ref().expect("an error");
        assert!(error.contains("stored definition cannot be read"), "{error}");
        assert!(catalog.definitions.get("s").is_some());
    }
}

#[test]
fn an_import_needs_its_level_and_yields_to_a_replacement() {
    for (level, is_replaced, is_imported) in
        [(RESOLUTIONS_LEVEL, false, true), (RESOLUTIONS_LEVEL, true, false), (RESOLUTIONS_LEVEL - 1, false, false)]
    {
        let mut image = image_at(level);
        store(&mut image, "s", STREAM, Vec::new());
        let entry = start(&image).find("s").expect("a stream").clone();
        let (number, resolution) = (entry.statement.number, entry.encode_resolution().expect("a resolution").into());
        let import = Kind::StatementResolved(StatementResolved {
            name: "s".to_owned(),
            number,
            created_ms: 0,
            resolution,
            replaces: false,
        });
        if is_replaced {
            store(&mut image, "s", &STREAM.replace("INT", "BIGINT"), Vec::new());
        }
        assert_eq!(image.apply(&Record::from(import)).is_ok(), level == RESOLUTIONS_LEVEL);
        assert_eq!(image.statement("s").expect("a stream").resolution.is_empty(), !is_imported);
    }
}
