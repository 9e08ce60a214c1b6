//! What follows from a pattern's program, for the planner and for the operator.

use super::PatternError;
use super::program::{Anchors, Closure, Instruction, Program, lengths};
use crate::graph::{MatchRecognize, Navigation, Reference, RowsPerMatch, Skip};

pub const SKIPS_TO_START: &str = "is the first row of the match, so the search cannot advance";

/// What a key needs besides the rows of its current attempt.
#[derive(Debug, Clone, Copy, Default)]
pub struct Retention {
    /// How many rows `PREV` reads before the start row, and `NEXT` or `$` after the current row.
    pub preceding: u64,
    pub following: u64,
    /// `MATCH_NUMBER` and `^` need the counters of a key forever.
    pub has_counters: bool,
}

impl Retention {
    pub fn new(plan: &MatchRecognize, program: &Program, arity: usize) -> Retention {
        let mut retention = Retention {
            preceding: 0,
            following: program.instructions.contains(&Instruction::End).into(),
            has_counters: program.instructions.contains(&Instruction::Start)
                || plan.references().any(|it| reads_match_number(it, arity)),
        };
        let variables = plan.variables.iter().enumerate();
        let conditions = variables.flat_map(|(index, it)| it.references.iter().map(move |it| (Some(index), it)));
        for (variable, reference) in conditions.chain(plan.measures.iter().map(|it| (None, &it.reference))) {
            let (Reference::Column(row, _) | Reference::Exists(row)) = reference else { continue };
            let earliest = match variable.filter(|&variable| row.is_current(variable)) {
                Some(variable) => program.earliest[variable],
                None => row.variables.iter().filter_map(|&it| program.earliest.get(it)).min().map_or(0, |it| *it),
            };
            let distance = u64::from(row.shift.unsigned_abs());
            if row.shift < 0 {
                retention.preceding = retention.preceding.max(distance.saturating_sub(earliest));
            } else {
                retention.following = retention.following.max(distance);
            }
        }
        retention
    }
}

pub fn reads_match_number(reference: &Reference, arity: usize) -> bool {
    let mut is_read = *reference == Reference::MatchNumber;
    if let Reference::Aggregate(_, call) = reference {
        call.argument.iter().chain(&call.filter).for_each(|it| it.for_each_column(&mut |at| is_read |= at > arity));
    }
    is_read
}

/// Whether a list of variables, which stands for all if it is empty, has this one.
#[inline]
pub fn selects(variables: &[usize], variable: usize) -> bool {
    variables.is_empty() || variables.contains(&variable)
}

impl Navigation {
    /// Whether it starts at the current row, in the condition of this variable.
    pub fn is_current(&self, variable: usize) -> bool {
        !self.is_first && self.offset == 0 && selects(&self.variables, variable)
    }
}

impl MatchRecognize {
    /// Checks the size of the pattern, its conditions, and that `skip` can advance.
    ///
    /// # Errors
    /// The cause and the remedy, for the user.
    pub fn check(&self) -> Result<(), PatternError> {
        let program = Program::new(self)?;
        for (index, variable) in self.variables.iter().enumerate() {
            for reference in &variable.references {
                if let Reference::Classifier(row) = reference
                    && row.shift != 0
                {
                    unshifted(row, index)?;
                }
            }
        }
        let (Skip::ToFirst(targets) | Skip::ToLast(targets)) = &self.skip else { return Ok(()) };
        let is_target =
            |it: &Instruction| matches!(it, Instruction::Consume(label) if targets.contains(&label.variable));
        let is_first_row = if matches!(self.skip, Skip::ToFirst(_)) {
            let mut first = Vec::new();
            Closure::default().follow(&program, 0, Anchors { is_start: true, is_end: false }, &mut first);
            !first.is_empty() && first.iter().all(|&index| is_target(&program.instructions[index]))
        } else {
            program.instructions.iter().rposition(is_target) == Some(0)
        };
        if is_first_row { Err(PatternError::Skip(self.skip_error(SKIPS_TO_START))) } else { Ok(()) }
    }

    pub fn skip_error(&self, cause: &str) -> String {
        let (end, targets) = match &self.skip {
            Skip::ToFirst(targets) => ("FIRST", &targets[..]),
            Skip::ToLast(targets) => ("LAST", &targets[..]),
            Skip::PastLastRow | Skip::ToNextRow => return cause.to_owned(),
        };
        let names = Vec::from_iter(targets.iter().filter_map(|&it| Some(self.variables.get(it)?.name.as_str())));
        format!(
            "AFTER MATCH SKIP TO {end} {} {cause}; use SKIP TO NEXT ROW, SKIP PAST LAST ROW or another variable",
            names.join(" or ")
        )
    }

    /// Whether a result can be emitted after the watermark has passed its time. The watermark of the
    /// output is then delayed by `within_ms`; without it, such a result is late.
    pub fn emits_late(&self) -> bool {
        // A match can wait for a longer one, of its own start row or of an earlier one.
        let (least, most) = lengths(&self.pattern);
        self.rows != RowsPerMatch::One || least != most
    }

    /// Whether a key has state even without a partial match. The input has `arity` columns.
    pub fn retains_keys(&self, arity: usize) -> bool {
        let retention = self.retention(arity);
        retention.preceding > 0 || retention.has_counters
    }

    /// Checks that this plan can continue with the state of `old`, which has the same input, keys, order
    /// and `WITHIN`. Undecided rows are matched again if the pattern or a condition differs.
    ///
    /// # Errors
    /// What would change.
    pub fn check_replacement(&self, old: &MatchRecognize, arity: usize) -> Result<(), PatternError> {
        let (needed, stored) = (self.retention(arity), old.retention(arity));
        let change = if needed.preceding > stored.preceding {
            "the number of rows that PREV needs"
        } else if needed.has_counters && !stored.has_counters {
            "the use of MATCH_NUMBER or ^"
        } else if self.delay_ms() != old.delay_ms() {
            "the time for which a match can wait"
        } else {
            return Ok(());
        };
        Err(PatternError::IncompatibleState(change))
    }

    fn retention(&self, arity: usize) -> Retention {
        Program::new(self).map(|program| Retention::new(self, &program, arity)).unwrap_or_default()
    }
}

/// Expresses `PREV` or `NEXT` of a classifier as an offset in the match; `None` if it leaves the match.
pub fn unshifted(row: &Navigation, variable: usize) -> Result<Option<Navigation>, PatternError> {
    let (distance, is_inwards) = (row.shift.unsigned_abs(), row.is_first == (row.shift > 0));
    if !(row.variables.is_empty() || row.is_current(variable)) || (!is_inwards && distance <= row.offset) {
        return Err(PatternError::ShiftedClassifier);
    }
    let offset = row.offset.saturating_add(distance);
    Ok(is_inwards.then(|| Navigation { is_first: row.is_first, offset, ..Navigation::default() }))
}
