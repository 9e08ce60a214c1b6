//! The labels that threads have given to their rows, as a tree of runs. Only the replay of a match
//! that is emitted builds it, so it is never stored.

use leat_plan::graph::pattern::program::Label;

use crate::stage::StageError;

/// How often the threads of one match may change their variable, all together.
const RUNS_MAX: usize = 1 << 20;
const COLLECTED_RUNS_MIN: usize = if cfg!(test) { 4 } else { 4096 };

/// The index of a thread's last run; `None` before its first row.
pub(super) type Path = Option<u32>;

/// Adjacent rows with one label, up to the start of the next run.
#[derive(Debug, Clone, Copy)]
pub(super) struct Run {
    pub(super) start: u64,
    pub(super) label: Label,
    parent: Path,
}

#[derive(Debug, Default)]
pub(super) struct Labels {
    /// Each follows its parent.
    pub(super) runs: Vec<Run>,
    /// The number of runs after the last collection.
    live: usize,
    moves: Vec<Path>,
}

impl Labels {
    pub(super) fn clear(&mut self) {
        self.runs.clear();
        self.runs.shrink_to(COLLECTED_RUNS_MIN);
        self.live = 0;
    }

    pub(super) fn extend(&mut self, path: Path, label: Label, row: u64) -> Path {
        if path.is_some_and(|last| self.runs[last as usize].label == label) {
            return path;
        }
        self.runs.push(Run { start: row, label, parent: path });
        Some(self.runs.len() as u32 - 1)
    }

    /// Removes the runs of threads that have ended, once they may be the majority.
    pub(super) fn collect(&mut self, paths: &mut [Path]) -> Result<(), StageError> {
        if self.runs.len() >= (2 * self.live).clamp(COLLECTED_RUNS_MIN, RUNS_MAX + RUNS_MAX / 4) {
            self.retain(paths);
        }
        if self.live > RUNS_MAX {
            return Err(StageError::PatternLimit(format!("{RUNS_MAX} changes of the variable in one match")));
        }
        Ok(())
    }

    /// Keeps only the runs of these paths. Those of a single path are then in the order of its rows.
    pub(super) fn retain(&mut self, paths: &mut [Path]) {
        self.moves.resize(self.runs.len(), None);
        for mut path in paths.iter().copied() {
            while let Some(run) = path.filter(|&run| self.moves[run as usize].is_none()) {
                self.moves[run as usize] = path;
                path = self.runs[run as usize].parent;
            }
        }
        self.live = 0;
        for index in 0..self.runs.len() {
            if self.moves[index].is_some() {
                let run = self.runs[index];
                self.runs[self.live] = Run { parent: run.parent.and_then(|it| self.moves[it as usize]), ..run };
                self.moves[index] = Some(self.live as u32);
                self.live += 1;
            }
        }
        self.runs.truncate(self.live);
        paths.iter_mut().for_each(|path| *path = path.and_then(|it| self.moves[it as usize]));
        self.moves.clear();
        self.moves.shrink_to(COLLECTED_RUNS_MIN);
    }
}
