//! Compiles a pattern to the instructions of a Pike VM. Stored threads refer to instructions by
//! index, so the layout is part of the state's format.

use super::PatternError;
use crate::graph::{MatchRecognize, Pattern};

/// The limits of a pattern. Its size counts each copy that a quantifier or `PERMUTE` makes.
pub(super) const SIZE_MAX: usize = 10_000;
pub(super) const DEPTH_MAX: usize = 30;
pub(super) const PERMUTED_MAX: usize = 6;

/// What a row of a match is mapped to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Label {
    pub variable: usize,
    pub is_excluded: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Instruction {
    /// Takes the next row if it satisfies the variable.
    Consume(Label),
    /// Continues, without taking the next row, if that does not satisfy the variable.
    Unless(usize),
    /// Continues both with the next instruction and at `target`.
    Split {
        target: usize,
        prefers_next: bool,
    },
    Jump(usize),
    /// These two enclose an iteration that can be the last. If it has taken no row, its loop ends, at this target.
    Enter,
    Leave(usize),
    Start,
    End,
    Accept,
}

#[derive(Debug, Default)]
pub struct Program {
    pub instructions: Vec<Instruction>,
    /// Flink's rules apply: the first match to complete wins, and a greedy loop returns no row.
    pub follows_flink: bool,
    /// For each variable, the least number of rows that precede it in a match.
    pub earliest: Vec<u64>,
    ends_loops_at_minimum: bool,
    size: usize,
}

impl Program {
    pub fn new(plan: &MatchRecognize) -> Result<Program, PatternError> {
        if depth(&plan.pattern) > DEPTH_MAX {
            return Err(PatternError::TooDeep);
        }
        let mut program = Program {
            follows_flink: plan.follows_flink && is_accepted_by_flink(&plan.pattern),
            earliest: vec![u64::MAX; plan.variables.len()],
            ends_loops_at_minimum: plan.ends_loops_at_minimum,
            ..Program::default()
        };
        program.add(&plan.pattern, 0, false)?;
        program.instructions.push(Instruction::Accept);
        Ok(program)
    }

    /// Appends a pattern that follows at least `preceding` rows.
    fn add(&mut self, pattern: &Pattern, preceding: u64, is_excluded: bool) -> Result<(), PatternError> {
        self.size += 1;
        if self.size > SIZE_MAX {
            return Err(PatternError::TooLarge);
        }
        match pattern {
            &Pattern::Variable(variable) => {
                let earliest = self.earliest.get_mut(variable).ok_or(PatternError::UnknownVariable)?;
                *earliest = preceding.min(*earliest);
                self.instructions.push(Instruction::Consume(Label { variable, is_excluded }));
            }
            Pattern::Sequence(parts) => self.add_choices(&[parts.iter().collect()], preceding, is_excluded)?,
            Pattern::Alternation(parts) => {
                self.add_choices(&Vec::from_iter(parts.iter().map(|part| vec![part])), preceding, is_excluded)?;
            }
            Pattern::Permutation(parts) if parts.len() > PERMUTED_MAX => {
                return Err(PatternError::TooManyPermutations);
            }
            Pattern::Permutation(parts) => {
                self.add_choices(&permutations(&Vec::from_iter(parts)), preceding, is_excluded)?;
            }
            Pattern::Repetition { pattern: body, min, max, is_greedy } => {
                let count = max.map(|max| max.saturating_sub(*min));
                // In an unbounded loop, iterations after an empty one only repeat its choices.
                let can_end = self.ends_loops_at_minimum && *min > 0 && matches!(count, Some(1..));
                (u32::from(can_end)..*min).try_for_each(|_| self.add(body, preceding, is_excluded))?;
                let exit = if can_end { self.add_iteration(body, preceding, is_excluded)? } else { None };
                self.add_optional(body, count, *is_greedy || self.follows_flink, preceding, is_excluded)?;
                self.patch(exit.as_slice());
                if let Some(variable) = only_variable(body).filter(|_| self.follows_flink && is_greedy_loop(pattern)) {
                    self.instructions.push(Instruction::Unless(variable));
                }
            }
            Pattern::Exclusion(inner) => self.add(inner, preceding, true)?,
            Pattern::Start => self.instructions.push(Instruction::Start),
            Pattern::End => self.instructions.push(Instruction::End),
        }
        Ok(())
    }

    /// Appends alternative sequences, in the order of preference.
    fn add_choices(
        &mut self,
        choices: &[Vec<&Pattern>],
        preceding: u64,
        is_excluded: bool,
    ) -> Result<(), PatternError> {
        let mut exits = Vec::new();
        for (index, sequence) in choices.iter().enumerate() {
            let split =
                (index + 1 < choices.len()).then(|| self.push(Instruction::Split { target: 0, prefers_next: true }));
            let mut preceding = preceding;
            for part in sequence {
                self.add(part, preceding, is_excluded)?;
                preceding = preceding.saturating_add(lengths(part).0);
            }
            if let Some(split) = split {
                exits.push(self.push(Instruction::Jump(0)));
                self.patch(&[split]);
            }
        }
        self.patch(&exits);
        Ok(())
    }

    /// Appends up to `count` iterations, or any number.
    fn add_optional(
        &mut self,
        body: &Pattern,
        count: Option<u32>,
        prefers_next: bool,
        preceding: u64,
        is_excluded: bool,
    ) -> Result<(), PatternError> {
        let (start, mut exits) = (self.instructions.len(), Vec::new());
        for _ in 0..count.unwrap_or(1) {
            exits.push(self.push(Instruction::Split { target: 0, prefers_next }));
            exits.extend(self.add_iteration(body, preceding, is_excluded)?);
        }
        self.instructions.extend(count.is_none().then_some(Instruction::Jump(start)));
        self.patch(&exits);
        Ok(())
    }

    /// Appends an iteration that ends its loop if it is empty. Returns the instruction that then exits.
    fn add_iteration(
        &mut self,
        body: &Pattern,
        preceding: u64,
        is_excluded: bool,
    ) -> Result<Option<usize>, PatternError> {
        let can_be_empty = lengths(body).0 == 0;
        self.instructions.extend(can_be_empty.then_some(Instruction::Enter));
        self.add(body, preceding, is_excluded)?;
        Ok(can_be_empty.then(|| self.push(Instruction::Leave(0))))
    }

    fn push(&mut self, instruction: Instruction) -> usize {
        self.instructions.push(instruction);
        self.instructions.len() - 1
    }

    /// Makes the next instruction the target of these.
    fn patch(&mut self, sources: &[usize]) {
        let next = self.instructions.len();
        for &source in sources {
            if let Instruction::Split { target, .. } | Instruction::Jump(target) | Instruction::Leave(target) =
                &mut self.instructions[source]
            {
                *target = next;
            }
        }
    }

    /// The last instruction from which a thread can still test a variable.
    pub fn last_use(&self, variable: usize) -> usize {
        self.instructions.iter().enumerate().fold(0, |last, (index, instruction)| match *instruction {
            Instruction::Consume(Label { variable: it, .. }) | Instruction::Unless(it) if it == variable => index,
            Instruction::Jump(target) if target <= last => index,
            _ => last,
        })
    }
}

/// Follows the instructions that need no row.
#[derive(Debug, Default)]
pub struct Closure {
    /// For each instruction, a bit for each number of open iterations with which it was visited.
    visits: Vec<u64>,
    visited: Vec<usize>,
    stack: Vec<(usize, u32)>,
}

/// Whether a position is before the first row of its key, and after the last.
#[derive(Debug, Clone, Copy, Default)]
pub struct Anchors {
    pub is_start: bool,
    pub is_end: bool,
}

impl Closure {
    #[inline]
    pub fn reset(&mut self) {
        self.visited.drain(..).for_each(|index| self.visits[index] = 0);
    }

    /// Appends where a thread at `from` waits or accepts, in the order of preference, except for what
    /// was reached since the last reset. Returns the number of steps.
    pub fn follow(&mut self, program: &Program, from: usize, anchors: Anchors, out: &mut Vec<usize>) -> u64 {
        use Instruction::{Accept, Consume, End, Enter, Jump, Leave, Split, Start, Unless};
        self.visits.resize(program.instructions.len(), 0);
        self.stack.push((from, 0));
        let mut steps = 0;
        // `open` counts the enclosing iterations that have taken no row yet.
        while let Some((index, open)) = self.stack.pop() {
            steps += 1;
            if self.visits[index] >> open & 1 == 1 {
                continue;
            }
            self.visits[index] |= 1 << open;
            self.visited.push(index);
            let next = (index + 1, open);
            match program.instructions[index] {
                Consume(_) | Unless(_) | Accept => {
                    self.visits[index] = u64::MAX;
                    out.push(index);
                }
                Split { target, prefers_next: true } => self.stack.extend([(target, open), next]),
                Split { target, prefers_next: false } => self.stack.extend([next, (target, open)]),
                Jump(target) => self.stack.push((target, open)),
                Enter => self.stack.push((index + 1, open + 1)),
                Leave(exit) => self.stack.push(open.checked_sub(1).map_or(next, |open| (exit, open))),
                Start => self.stack.extend(anchors.is_start.then_some(next)),
                End => self.stack.extend(anchors.is_end.then_some(next)),
            }
        }
        steps
    }
}

/// In lexicographic order.
fn permutations<'a>(parts: &[&'a Pattern]) -> Vec<Vec<&'a Pattern>> {
    if parts.is_empty() {
        return vec![Vec::new()];
    }
    let starting_with = |first: usize| {
        let rests = permutations(&[&parts[..first], &parts[first + 1..]].concat());
        rests.into_iter().map(move |rest| [vec![parts[first]], rest].concat())
    };
    (0..parts.len()).flat_map(starting_with).collect()
}

fn depth(pattern: &Pattern) -> usize {
    match pattern {
        Pattern::Variable(_) | Pattern::Start | Pattern::End => 0,
        Pattern::Sequence(parts) | Pattern::Alternation(parts) | Pattern::Permutation(parts) => {
            1 + parts.iter().map(depth).max().unwrap_or(0)
        }
        Pattern::Repetition { pattern, .. } | Pattern::Exclusion(pattern) => 1 + depth(pattern),
    }
}

/// The least and the greatest number of rows of a match.
pub(super) fn lengths(pattern: &Pattern) -> (u64, u64) {
    match pattern {
        Pattern::Variable(_) => (1, 1),
        Pattern::Start | Pattern::End => (0, 0),
        Pattern::Sequence(parts) | Pattern::Permutation(parts) => {
            parts.iter().map(lengths).fold((0, 0), |sum, it| (it.0.saturating_add(sum.0), it.1.saturating_add(sum.1)))
        }
        Pattern::Alternation(parts) => {
            parts.iter().map(lengths).reduce(|all, it| (all.0.min(it.0), all.1.max(it.1))).unwrap_or_default()
        }
        Pattern::Repetition { pattern, min, max, .. } => {
            let (least, most) = lengths(pattern);
            (least.saturating_mul(u64::from(*min)), most.saturating_mul(max.map_or(u64::MAX, u64::from)))
        }
        Pattern::Exclusion(pattern) => lengths(pattern),
    }
}

fn only_variable(pattern: &Pattern) -> Option<usize> {
    match pattern {
        Pattern::Variable(variable) => Some(*variable),
        Pattern::Sequence(parts) if parts.len() == 1 => only_variable(&parts[0]),
        _ => None,
    }
}

fn is_greedy_loop(pattern: &Pattern) -> bool {
    matches!(*pattern, Pattern::Repetition { min, max, is_greedy: true, .. } if max != Some(min) && max != Some(1))
}

/// Whether it is a sequence of distinct variables, in which a required one follows every greedy loop.
fn is_accepted_by_flink(pattern: &Pattern) -> bool {
    let (mut pending, mut seen, mut is_complete) = (vec![pattern], foldhash::HashSet::default(), false);
    while let Some(part) = pending.pop() {
        let variable = match part {
            Pattern::Sequence(parts) if !parts.is_empty() => {
                pending.extend(parts.iter().rev());
                continue;
            }
            Pattern::Repetition { max: Some(0), .. }
            | Pattern::Repetition { min: 0, max: Some(1), is_greedy: false, .. } => None,
            Pattern::Repetition { pattern, .. } => only_variable(pattern),
            _ => only_variable(part),
        };
        if !variable.is_some_and(|variable| seen.insert(variable)) {
            return false;
        }
        is_complete = !is_greedy_loop(part) && (is_complete || lengths(part).0 > 0);
    }
    is_complete
}
