//! `PG_SLEEP`. An operator never waits, so this one asks the driver of its query to, before each row.

use std::time::Duration;

use leat_rows::Batch;
use leat_values::value::Value;

use crate::operator::{Context, Operator, Step, StepResult};
use crate::stage::{Emission, Target};

/// The target of a request, which is no partition. Its timestamp is the delay in microseconds.
const TARGET: Target = Target::Output(-1);

pub(super) fn request(delay: Duration) -> Emission {
    let timestamp = i64::try_from(delay.as_micros()).unwrap_or(i64::MAX);
    Emission { target: TARGET, timestamp, key: None, value: None, headers: Vec::new() }
}

pub(crate) fn requested_delay(emission: &Emission) -> Option<Duration> {
    (emission.target == TARGET).then(|| Duration::from_micros(emission.timestamp.unsigned_abs()))
}

#[derive(Debug)]
struct Sleep {
    seconds: usize,
    next_row: usize,
}

pub(super) fn build(seconds: usize) -> Box<dyn Operator> {
    Box::new(Sleep { seconds, next_row: 0 })
}

impl Operator for Sleep {
    fn on_rows(&mut self, _port: usize, rows: &Batch, cx: &mut Context<'_>) -> StepResult {
        let Some((row, meta)) = rows.get(self.next_row) else {
            self.next_row = 0;
            return Ok(Step::Done);
        };
        self.next_row += 1;
        if let Value::Double(seconds) = row.value(self.seconds)
            && seconds > 0.0
        {
            let delay = Duration::try_from_secs_f64(seconds * meta.weight as f64);
            cx.emissions.push(request(delay.unwrap_or(Duration::MAX)));
        }
        cx.out.push_row(row, *meta)?;
        Ok(Step::Yield)
    }
}
