//! The stored format of exports.

use super::*;

fn framed(entries: &[u8]) -> Vec<u8> {
    [&(entries.len() as u32).to_be_bytes(), &crc32fast::hash(entries).to_be_bytes(), entries].concat()
}

fn sample() -> Vec<u8> {
    let mut store = Store::new(Backend::in_memory(1 << 20));
    for (table, group_key, key, value) in [
        (258, &b""[..], &b"timer"[..], &[7; 255][..]),
        (258, b"", b"time", b""),
        (1, b"a", b"", b"1"),
        (1, b"b", b"", b"2"),
        (1, b"c", b"", b"3"),
        (1, b"a longer key", b"k", b"4"),
        (2, b"skipped", b"", b""),
    ] {
        store.put(Group { table, key: group_key }, key, value).unwrap();
    }
    export(&mut store, Some(2)).unwrap().concat()
}

#[test]
fn a_chunk_has_its_documented_bytes() {
    let expected: &[&[u8]] = &[
        b"\x00\x00\x01\x3c\x09\x1d\xc6\x42",
        b"\x02\x00\x00\x00\x01\x01b\x00\x012",
        b"\x01\x0ca longer key\x01k\x014",
        b"\x01\x01a\x00\x011",
        b"\x01\x01c\x00\x013",
        b"\x02\x00\x00\x01\x02\x00\x04time\x00",
        b"\x00\x04\x01r\xff\x00\x00\x00\xff",
        &[7; 255],
    ];
    assert_eq!(sample(), expected.concat());
}

#[test]
fn the_hash_that_orders_groups_never_changes() {
    let hash = |key: &[u8]| crate::key::HashedGroup::new(Group { table: 0, key }).id;
    let keys: [&[u8]; 4] = [b"", b"a", b"12345678", b"a key of more than two words"];
    assert_eq!(keys.map(hash), [0x3e47_99b3, 0xa63c_c25a, 0xec60_6c18, 0x6037_87ec]);
}

#[test]
fn chunks_do_not_depend_on_what_is_in_files() {
    let exports = [TINY_BUDGET, 1 << 30].map(|budget| {
        let mut store = Store::new(Backend::in_memory(budget));
        fill(&mut store, 0..6000).unwrap();
        (0..6000u64).for_each(|n| store.put(QUEUE, &n.to_be_bytes(), &[0; 100]).unwrap());
        (0..1000u64).for_each(|n| store.delete(QUEUE, &(5 * n).to_be_bytes()).unwrap());
        export(&mut store, None).unwrap()
    });
    assert!(exports[0] == exports[1]);
    let chunks = &exports[0];
    assert_eq!(chunks.len(), 3);
    assert!(chunks[..2].iter().all(|chunk| (512 << 10..513 << 10).contains(&chunk.len())));
    for (budget, run_count) in [(TINY_BUDGET, 1), (4 << 20, 0)] {
        let backend = Backend::in_memory(budget);
        let mut store = import(&backend, chunks).unwrap();
        assert!(store.run_count() == run_count && backend.memory_bytes() <= budget, "{store:?}");
        assert!(export(&mut store, None).unwrap() == *chunks);
    }
}

#[test]
fn overlapping_exports_do_not_see_later_writes() {
    let change = |store: &mut Store, round: u64| {
        for n in 0..600 {
            let random = crate::key::mix(round << 32 | n);
            let (group_key, key) = ([(random % 50) as u8], [((random >> 8) % 40) as u8]);
            let group = Group { table: 1, key: &group_key };
            match (random >> 16) % 5 {
                0 => store.delete(group, &key).unwrap(),
                1 => store.put(group, &key, &[]).unwrap(),
                _ => store.put(group, &key, &[round as u8; 1500]).unwrap(),
            }
        }
    };
    for budget in [128 << 10, 1 << 30] {
        let mut store = Store::new(Backend::in_memory(budget));
        (0..6).for_each(|round| change(&mut store, round));
        let (mut views, mut chunk) = (Vec::new(), Vec::new());
        for round in 6..14 {
            if round < 8 {
                let expected = export(&mut store, None).unwrap();
                assert!((3..6).contains(&expected.len()));
                views.push((store.export(None).unwrap(), expected.into_iter()));
            }
            change(&mut store, round);
            for (view, expected) in &mut views {
                assert!(view.next_chunk(&mut chunk).unwrap().then(|| chunk.clone()) == expected.next());
            }
        }
    }
}

#[test]
fn a_damaged_or_repeated_chunk_is_an_error() {
    let (backend, chunk) = (Backend::in_memory(TINY_BUDGET), sample());
    assert!(import(&backend, &[chunk.clone(), chunk.clone()]).is_err());
    for index in 1..chunk.len() {
        let mut damaged = chunk.clone();
        damaged[index] ^= 0x80;
        let mut import = Import::new(backend.clone());
        assert!(import.push(&damaged).is_err() && import.finish().is_err());
        assert!(Import::new(backend.clone()).push(&chunk[..index]).is_err());
    }
}

#[test]
fn malformed_entries_with_a_valid_checksum_are_errors() {
    let backend = Backend::in_memory(TINY_BUDGET);
    let first = b"\x02\0\0\0\x01\0\x01k\0";
    assert!(import(&backend, &[framed(first)]).is_ok());
    for start in [&b"\0\0\0\0"[..], b"\x01\0\0\0", b"\x02\0\0"] {
        assert!(import(&backend, &[framed(start)]).is_err(), "{start:?}");
    }
    for second in [&b"\x03"[..], b"\0\x02\x01z\0", b"\0\x01\0\0", b"\0\0\x01a\0", b"\0\0\x01z\xff\xff\xff\xff\xff"] {
        assert!(import(&backend, &[framed(&[first, second].concat())]).is_err(), "{second:?}");
    }
}
