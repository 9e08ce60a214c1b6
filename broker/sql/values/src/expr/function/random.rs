//! Pseudorandom numbers that depend only on their arguments.

use super::Parameter::BigInt;
use super::{Arguments, EvalResult, Function, Returns, function};
use crate::value::Value;

/// A number from 0 to below 1 for the time of a query, the position of a call in it, and a row number.
pub static RANDOM: Function = function(&["RANDOM"], &[BigInt; 3], Returns::Double, random, ("", ""));

fn random(values: Arguments<'_, '_>) -> EvalResult {
    let bits =
        values.iter().filter_map(|value| value.as_int()).fold(0, |seed, int| split_mix(seed, int.cast_unsigned()));
    Ok(Value::Double((bits >> 11) as f64 / (1_u64 << 53) as f64))
}

/// An element of the `SplitMix64` sequence (Steele, Lea and Flood, 2014).
fn split_mix(seed: u64, index: u64) -> u64 {
    let state = seed.wrapping_add(index.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    let state = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let state = (state ^ (state >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    state ^ (state >> 31)
}
