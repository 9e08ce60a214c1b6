//! Reads records of scalars in [lockstep](crate::lockstep).

use leat_schema::avro::binary::Cursor;

use super::scalar::Scalar;
use super::{Action, Form, NullBranch, Reader, Row, Value, split_len};
use crate::lockstep::{Cell, Cells, Input, Lane};

impl Reader {
    /// `None` if the schema needs [`Reader::read`].
    pub(crate) fn read_lanes(&self, input: Input<'_>, lanes: &mut Vec<Lane>, columns: &mut [Cells]) -> Option<()> {
        let (Row::Steps(steps), None) = (&self.row, &self.raw_bytes) else { return None };
        Cursor::new(&[]).count_values(steps.len() as u64).ok()?;
        for step in steps {
            match &step.action {
                Action::Skip(skip) => skip.skip_lanes(input, lanes),
                Action::Read(slot, value) => value.read_lanes(input, lanes, &mut columns[*slot])?,
                Action::Fill(absent) if absent.warnings.is_empty() => {
                    for (slot, default) in &absent.defaults {
                        lanes.retain(|lane| columns[*slot].copy(lane.index, default).is_some());
                    }
                }
                Action::Fill(_) | Action::Peek(..) | Action::Fail(_) => return None,
            }
        }
        Some(())
    }
}

impl NullBranch {
    /// Passes a value in each lane. `read` gets those that are not null, and returns the rest.
    #[inline(always)]
    pub(super) fn each<'a>(
        self,
        input: Input<'a>,
        lanes: &mut Vec<Lane>,
        mut read: impl FnMut(&Lane, &'a [u8]) -> Option<&'a [u8]>,
    ) {
        let (index_len, null_index): (usize, u8) = match self {
            NullBranch::None => (0, 0),
            NullBranch::First => (1, 0),
            NullBranch::Second => (1, 2),
        };
        input.advance(
            lanes,
            #[inline(always)]
            move |lane, payload| {
                let first = *payload.first()?;
                if index_len > 0 && first != 2 - null_index {
                    return (first == null_index).then_some(1);
                }
                Some(payload.len() - read(lane, payload.get(index_len..)?)?.len())
            },
        );
    }
}

impl Value {
    fn read_lanes(&self, input: Input<'_>, lanes: &mut Vec<Lane>, cells: &mut Cells) -> Option<()> {
        let (branch, is_long) = (self.null_branch, matches!(self.form, Form::Long));
        match &self.form {
            Form::Long | Form::Int => branch.each(
                input,
                lanes,
                #[inline(always)]
                move |lane, value| {
                    let mut reader = leat_rows::codec::Reader::new(value);
                    let int = reader.int().ok().filter(|&int| is_long || i32::try_from(int).is_ok())?;
                    cells.set(lane.index, Cell::Int(int));
                    reader.take(reader.remaining()).ok()
                },
            ),
            Form::Double => branch.each(
                input,
                lanes,
                #[inline(always)]
                move |lane, value| {
                    let (bytes, rest) = value.split_first_chunk()?;
                    cells.set(lane.index, Cell::from_double_bytes(*bytes));
                    Some(rest)
                },
            ),
            Form::String => branch.each(
                input,
                lanes,
                #[inline(always)]
                move |lane, value| {
                    let (len, content) = split_len(value)?;
                    cells.set(lane.index, input.string(lane, content, len)?);
                    content.get(len..)
                },
            ),
            Form::Scalar(scalar) if never_warns(scalar) => branch.each(input, lanes, |lane, value| {
                let bounded = value.get(..lane.end.checked_sub(lane.at)? as usize)?;
                let mut cursor = Cursor::new(bounded);
                cells.encode(lane.index, |out| scalar.read(&mut cursor, out).ok())?;
                value.get(bounded.len() - cursor.rest().len()..)
            }),
            _ => return None,
        }
        Some(())
    }
}

fn never_warns(scalar: &Scalar) -> bool {
    use Scalar::{Boolean, Bytes, Decimal, Float, FloatToDouble, Integer, IntegerToDouble, Uuid};
    match scalar {
        Scalar::Enum(symbols) => symbols.iter().all(|symbol| symbol.warning.is_none()),
        Integer { dropped, .. } => dropped.is_none(),
        _ => matches!(scalar, Boolean | Bytes(_) | Decimal(..) | Float | FloatToDouble | IntegerToDouble | Uuid),
    }
}
