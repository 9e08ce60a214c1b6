//! Outdated plans, limits, and invariants under random records.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::*;
use crate::record::{FeatureSet, SchemaRegistered, SchemaVersionsDeleted, SubjectSettingsChanged};
use crate::{INTEGRITY_LEVEL, Kind, LEAT_FEATURE_NAME, Outcome, RecordError};

fn image() -> Image {
    let mut image = Image::default();
    let level = FeatureSet { name: LEAT_FEATURE_NAME.to_owned(), level: INTEGRITY_LEVEL };
    image.apply(&Kind::FeatureSet(level).into()).expect("a level");
    image
}

fn registration(image: &Image, subject: &str, version: i32, schema: u8) -> SchemaRegistered {
    let definition = SchemaDefinition { text: schema.to_string(), guid: vec![schema; 16], ..Default::default() };
    let (subject, revision) = (subject.to_owned(), image.schemas.revision);
    SchemaRegistered { subject, revision, version, id: None, definition, bytes_max: 1 << 20, erased_ids: Vec::new() }
}

fn register(image: &mut Image, record: SchemaRegistered) -> Result<Outcome, RecordError> {
    image.apply(&Kind::SchemaRegistered(Box::new(record)).into())
}

fn register_now(image: &mut Image, subject: &str, version: i32, schema: u8) -> Result<Outcome, RecordError> {
    let record = registration(image, subject, version, schema);
    register(image, record)
}

fn deletion(image: &Image, subject: &str, version: i32, is_permanent: bool) -> crate::Record {
    let (subject, revision) = (subject.to_owned(), image.schemas.revision);
    Kind::SchemaVersionsDeleted(SchemaVersionsDeleted { subject, revision, versions: vec![version], is_permanent })
        .into()
}

fn settings_change(image: &Image, subject: Option<&str>, normalize: Option<bool>) -> crate::Record {
    let (subject, settings) = (subject.map(str::to_owned), SubjectSettings { normalize, ..Default::default() });
    let record = SubjectSettingsChanged { subject, revision: image.schemas.revision, settings };
    Kind::SubjectSettingsChanged(Box::new(record)).into()
}

#[test]
fn nothing_is_written_below_the_feature_level() {
    assert_eq!(register_now(&mut Image::default(), "a", 1, 1), Err(SchemaError::Unsupported.into()));
    assert!(Schemas::default().to_body().is_none());
}

#[test]
fn a_plan_is_outdated_by_the_changes_that_could_invalidate_it() {
    let mut base = image();
    register_now(&mut base, "referenced", 1, 1).expect("an id");
    let other = |subject| Kind::SchemaRegistered(Box::new(registration(&base, subject, 1, 2))).into();
    for (first, is_outdated) in [
        (other("a"), true),
        (other("b"), false),
        (settings_change(&base, Some("a"), Some(true)), true),
        (settings_change(&base, Some("b"), Some(true)), false),
        (settings_change(&base, None, Some(true)), true),
        (deletion(&base, "referenced", 1, false), true),
    ] {
        let mut image = base.clone();
        image.apply(&first).expect("the first change");
        let result = register(&mut image, registration(&base, "a", 1, 3));
        assert_eq!(result.err(), is_outdated.then(|| SchemaError::Outdated.into()), "{first:?}");
    }
}

#[test]
fn a_delete_sees_a_reference_that_was_added_after_its_plan() {
    let mut image = image();
    register_now(&mut image, "inner", 1, 1).expect("an id");
    let (delete, mut outer) = (deletion(&image, "inner", 1, false), registration(&image, "outer", 1, 2));
    outer.definition.references.push(SchemaReference { name: "a".into(), subject: "inner".into(), version: 1, id: 1 });
    register(&mut image, outer).expect("an id");
    assert_eq!(image.apply(&delete), Err(SchemaError::Referenced(2).into()));
}

#[test]
fn a_guid_has_one_meaning_at_each_sequence_number() {
    let mut image = image();
    register_now(&mut image, "a", 1, 1).expect("an id");
    let colliding = |image: &Image| {
        let mut record = registration(image, "b", 1, 2);
        record.definition.guid = vec![1; 16];
        record
    };
    let record = colliding(&image);
    assert_eq!(register(&mut image, record), Err(SchemaError::GuidInUse(1).into()));
    image.apply(&deletion(&image, "a", 1, true)).expect("a hard delete");
    let record = colliding(&image);
    assert_eq!(register(&mut image, record), Ok(Outcome::SchemaId(2)));
    let ids = [0, 1, 2].map(|sequence| image.schemas.by_guid([1; 16], sequence).map(|schema| schema.id));
    assert_eq!(ids, [None, Some(1), Some(2)]);
}

#[test]
fn the_registry_and_each_subject_have_a_size_that_includes_deleted_schemas() {
    let mut image = image();
    let register_within = |image: &mut Image, subject: &str, schema: u8, bytes_max: u64| {
        let record = SchemaRegistered { bytes_max, ..registration(image, subject, 1, schema) };
        register(image, record)
    };
    for id in [1, 2] {
        assert_eq!(register_within(&mut image, "a", 0, 8192), Ok(Outcome::SchemaId(id)));
        image.apply(&deletion(&image, "a", 1, true)).expect("a hard delete");
    }
    assert_eq!(register_within(&mut image, "a", 0, 8192), Err(SchemaError::SubjectOutOfSpace(2048).into()));
    for schema in 1..=6 {
        register_within(&mut image, &schema.to_string(), schema, 8192).expect("an id");
    }
    assert_eq!(register_within(&mut image, "b", 7, 8192), Err(SchemaError::OutOfSpace(8192).into()));
    register_within(&mut image, "b", 6, 8192).expect("a schema that is stored already");
    register_within(&mut image, "a", 0, 16384).expect("a raised limit");
}

#[test]
fn a_schema_keeps_its_first_link_after_imports_and_erasures() {
    let mut image = image();
    register_now(&mut image, "a", 1, 1).expect("an id");
    for subject in ["a", "b"] {
        let record = SchemaRegistered { id: Some(2), ..registration(&image, subject, 2, 2) };
        register(&mut image, record).expect("an import");
        image.apply(&deletion(&image, subject, 2, true)).expect("a hard delete");
        image.schemas.erase(&[2], 0).expect("an erasure");
        assert_eq!(image.schemas.first_erased_by_id(2).map(|it| (it.sequence, it.previous_id)), Some((2, Some(1))));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(leat_tests::tier::cases(1000)))]

    #[test]
    fn ids_keep_their_schemas_and_snapshots_restore_the_indexes(
        steps in prop::collection::vec((0..6u8, 0..3usize, 0..4i32, 0..5u8, -1..8i32), 0..40),
    ) {
        let (mut image, mut seen) = (image(), BTreeMap::new());
        for (action, subject, version, schema, id) in steps {
            let subject = ["a", "b", "c"][subject];
            let record = match action {
                0..=2 => {
                    let id = (action == 2).then_some(id);
                    let erased_ids = if action == 0 { Vec::new() } else { image.erasable_schemas() };
                    let record = SchemaRegistered { id, erased_ids, ..registration(&image, subject, version, schema) };
                    Kind::SchemaRegistered(Box::new(record)).into()
                }
                3 | 4 => deletion(&image, subject, version, action == 4),
                _ => settings_change(&image, (id > 0).then_some(subject), (schema > 2).then_some(true)),
            };
            let before = image.clone();
            match image.apply(&record) {
                Ok(Outcome::SchemaId(id)) => prop_assert_eq!(*seen.entry(id).or_insert(schema), schema),
                Ok(_) => {}
                Err(_) => prop_assert_eq!(&image, &before),
            }
            // A record that is proposed twice takes effect once.
            let once = image.schemas.clone();
            let _ = image.apply(&record);
            prop_assert_eq!(&image.schemas, &once);
            prop_assert_eq!(Image::from_snapshot(&image.to_snapshot()), Ok(image.clone()));
        }
        let stored = image.schemas.by_id.values().map(|it| (it.sequence, it.id));
        let ids: BTreeMap<_, _> = stored.chain(image.schemas.erased.values().map(|it| (it.sequence, it.id))).collect();
        prop_assert!(ids.keys().copied().eq(1..=image.schemas.sequence()));
        prop_assert!(seen.keys().eq(ids.values().collect::<BTreeSet<_>>()));
    }
}
