//! Binary encoding of accumulators, for stage state and for the partial aggregates sent between
//! stages.

use leat_rows::RowPosition;
use leat_rows::codec::{CorruptState, Reader, load_first, put_int, put_len, put_value};

use super::bits::BitCounts;
use super::decimal::DecimalSum;
use super::distinct::HyperLogLog;
use super::exact_sum::ExactSum;
use super::quantile::DdSketch;
use super::rows::{FirstDistinct, OrderedRows};
use super::variance::{Correlation, Moments};
use super::{Accumulator, AggregateOverflow};
use crate::AggregateCall;

impl Accumulator {
    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Accumulator::Count(count) => put_int(out, *count),
            Accumulator::IntegerSum { count, sum } => {
                put_int(out, *count);
                out.extend_from_slice(&sum.to_le_bytes());
            }
            Accumulator::DoubleSum { count, sum } => {
                put_int(out, *count);
                sum.encode(out);
            }
            Accumulator::Bits(bits) => bits.encode(out),
            Accumulator::Decimals(sum) => sum.encode(out),
            Accumulator::Moments(moments) => moments.encode(out),
            Accumulator::MinOrMax(value) => put_value(out, value),
            Accumulator::FirstOrLast(entry) => {
                out.push(u8::from(entry.is_some()));
                if let Some((position, value)) = entry {
                    position.encode(out);
                    put_value(out, value);
                }
            }
            Accumulator::Set(set) => {
                put_len(out, set.len());
                set.iter().for_each(|value| put_value(out, value));
            }
            Accumulator::List(list) => {
                put_len(out, list.len());
                for (position, value) in list {
                    position.encode(out);
                    put_value(out, value);
                }
            }
            Accumulator::ValueCounts(counts) => {
                put_len(out, counts.len());
                for (value, &count) in counts {
                    put_value(out, value);
                    put_int(out, count);
                }
            }
            Accumulator::DistinctSketch(sketch) => sketch.encode(out),
            Accumulator::QuantileSketch(sketch) => sketch.encode(out),
            Accumulator::Correlation(correlation) => correlation.encode(out),
            Accumulator::Rows(rows) => rows.encode(out),
            Accumulator::FirstDistinct(first_distinct) => first_distinct.encode(out),
        }
    }

    /// Skips an encoded accumulator of `call`. `self` only determines its kind.
    #[inline]
    pub fn skip(&self, call: &AggregateCall, reader: &mut Reader<'_>) -> Result<(), CorruptState> {
        match self {
            Accumulator::Count(_) => reader.skip_number(),
            Accumulator::IntegerSum { .. } => {
                reader.skip_number()?;
                reader.take(16).map(drop)
            }
            Accumulator::DoubleSum { .. } => {
                reader.skip_number()?;
                ExactSum::skip(reader)
            }
            _ => Accumulator::decode(call, reader).map(drop),
        }
    }

    /// Merges an encoded accumulator. Counts and sums are added in place.
    #[inline]
    pub fn merge_encoded(
        &mut self,
        call: &AggregateCall,
        reader: &mut Reader<'_>,
    ) -> Result<Result<(), AggregateOverflow>, CorruptState> {
        match self {
            Accumulator::Count(count) => *count += reader.int()?,
            Accumulator::IntegerSum { count, sum } => {
                *count += reader.int()?;
                *sum += load_first(reader.take(16)?).cast_signed();
            }
            Accumulator::DoubleSum { count, sum } => {
                *count += reader.int()?;
                sum.merge(&ExactSum::decode(reader)?);
            }
            Accumulator::Decimals(sum) => sum.merge(&DecimalSum::decode(reader)?),
            _ => return Ok(self.merge(call, &Accumulator::decode(call, reader)?)),
        }
        Ok(Ok(()))
    }

    #[inline]
    pub fn decode(call: &AggregateCall, reader: &mut Reader<'_>) -> Result<Accumulator, CorruptState> {
        Accumulator::new(call).decode_same_kind(reader)
    }

    /// Reads an accumulator of the kind of this empty one.
    #[inline]
    pub fn decode_same_kind(self, reader: &mut Reader<'_>) -> Result<Accumulator, CorruptState> {
        Ok(match self {
            Accumulator::Count(_) => Accumulator::Count(reader.int()?),
            Accumulator::IntegerSum { .. } => {
                let count = reader.int()?;
                let sum = reader.take(16)?.try_into().map_err(|_| CorruptState("unexpected end of data"))?;
                Accumulator::IntegerSum { count, sum: i128::from_le_bytes(sum) }
            }
            Accumulator::DoubleSum { .. } => {
                Accumulator::DoubleSum { count: reader.int()?, sum: ExactSum::decode(reader)? }
            }
            Accumulator::Bits(_) => Accumulator::Bits(Box::new(BitCounts::decode(reader)?)),
            Accumulator::Decimals(_) => Accumulator::Decimals(Box::new(DecimalSum::decode(reader)?)),
            Accumulator::Moments(_) => Accumulator::Moments(Box::new(Moments::decode(reader)?)),
            Accumulator::MinOrMax(_) => Accumulator::MinOrMax(reader.value()?),
            Accumulator::FirstOrLast(_) => match reader.byte()? {
                0 => Accumulator::FirstOrLast(None),
                _ => Accumulator::FirstOrLast(Some((RowPosition::decode(reader)?, reader.value()?))),
            },
            Accumulator::Set(mut set) => {
                for _ in 0..reader.len()? {
                    set.insert(reader.value()?);
                }
                Accumulator::Set(set)
            }
            Accumulator::List(mut list) => {
                for _ in 0..reader.len()? {
                    list.insert(RowPosition::decode(reader)?, reader.value()?);
                }
                Accumulator::List(list)
            }
            Accumulator::ValueCounts(mut counts) => {
                for _ in 0..reader.len()? {
                    counts.insert(reader.value()?, reader.int()?);
                }
                Accumulator::ValueCounts(counts)
            }
            Accumulator::DistinctSketch(_) => Accumulator::DistinctSketch(Box::new(HyperLogLog::decode(reader)?)),
            Accumulator::QuantileSketch(_) => Accumulator::QuantileSketch(Box::new(DdSketch::decode(reader)?)),
            Accumulator::Correlation(_) => Accumulator::Correlation(Box::new(Correlation::decode(reader)?)),
            Accumulator::Rows(_) => Accumulator::Rows(OrderedRows::decode(reader)?),
            Accumulator::FirstDistinct(_) => Accumulator::FirstDistinct(Box::new(FirstDistinct::decode(reader)?)),
        })
    }
}
