//! The metadata leader's periodic check of all restore points, for `leat cluster health`. It only reads.
//!
//! Every pass finds the objects that are missing or have the wrong size. It also downloads a limited
//! number of bytes, and the next pass continues with other objects.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::time::{Duration, Instant};

use leat_cluster_api::{DamagedObject, Problem, ProblemKind, Verification};
use leat_metadata::BACKUP_LEVEL;
use leat_object_store::Object;

use crate::schedule::CHECK_INTERVAL;
use crate::service::Service;
use crate::verify::{MISSING, Verifier};
use crate::{Error, PointId, Result, layout};

/// The pause after a pass is this many times `remote.log.manager.task.interval.ms`, ten minutes by
/// default, or this many times the duration of the pass beyond [`SHORT_PASS`] if that is longer.
const PAUSE_FACTOR: u32 = 20;
const SHORT_PASS: Duration = Duration::from_secs(2);

/// What a pass downloads of pieces and chunks that are not suspected: below 1 MiB/s by default.
const PASS_BYTES_MAX: u64 = 512 << 20;

/// Once all objects have been read, they are read again after this many passes: a week by default.
const CYCLE_PASSES_MIN: u64 = 1000;

/// The most restore points, and topics, that the problem names.
const NAMES_MAX: usize = 5;

#[derive(Default)]
pub(crate) struct Scrub {
    is_due: Cell<bool>,
    /// The last restore point that this leader took. Nothing in the store shows that it existed.
    newest: Cell<Option<PointId>>,
    /// One corrupt piece or chunk of each restore point, which the next pass reads in any case.
    suspects: RefCell<HashSet<String>>,
    /// The result of the last complete pass, and of the verifications since.
    damage: RefCell<BTreeMap<PointId, Vec<DamagedObject>>>,
}

impl Scrub {
    pub(crate) fn request_pass(&self) {
        self.is_due.set(true);
    }

    pub(crate) fn on_created(&self, id: PointId) {
        self.newest.set(Some(id));
    }

    pub(crate) fn on_deleting(&self, id: PointId) {
        self.newest.set(self.newest.get().filter(|newest| *newest != id));
    }

    /// Lets the health follow an operator's verification at once.
    pub(crate) fn on_verified(&self, result: &Verification) {
        self.suspect(&result.damaged);
        if let Some(id) = result.id.parse::<PointId>().ok().filter(|_| result.damaged_count > 0) {
            self.damage.borrow_mut().insert(id, result.damaged.clone());
        }
        if !self.damage.borrow().is_empty() {
            self.request_pass();
        }
    }

    /// Whether a backup could inherit damage from this point: it shares pieces without reading them.
    pub(crate) fn has_corrupt_piece(&self, id: PointId) -> bool {
        let is_corrupt = |it: &DamagedObject| it.name.ends_with(layout::PIECE_SUFFIX) && it.problem != MISSING;
        self.damage.borrow().get(&id).is_some_and(|damaged| damaged.iter().any(is_corrupt))
    }

    fn suspect(&self, damaged: &[DamagedObject]) {
        self.suspects.borrow_mut().extend(damaged.iter().find(|it| it.problem != MISSING).map(|it| it.name.clone()));
    }
}

pub(crate) async fn run(service: &Service) {
    let Service { server, scrub, .. } = service;
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Some(term) = service.leader_term().filter(|_| server.image().level() >= BACKUP_LEVEL) else { continue };
        let deposed = async {
            while service.check_leader(term).is_ok() {
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            () = run_passes(service) => {}
            () = deposed => {}
        }
        scrub.newest.set(None);
        scrub.damage.take();
        server.problems.set(ProblemKind::DamagedRestorePoints, None);
    }
}

async fn run_passes(service: &Service) {
    let Service { server, scrub, .. } = service;
    let interval = Duration::from_millis(server.config().remote_log_manager_task_interval_ms);
    let mut cycle = Cycle::default();
    loop {
        let started_at = Instant::now();
        let has_points = cycle.pass(service).await.unwrap_or_else(|error| {
            tracing::warn!(%error, "could not check the restore points");
            true
        });
        server.problems.set(ProblemKind::DamagedRestorePoints, problem(&scrub.damage.borrow()));
        let excess = started_at.elapsed().saturating_sub(SHORT_PASS);
        let (pause, ended_at) = (interval.max(excess).saturating_mul(PAUSE_FACTOR), Instant::now());
        // A cluster without backups sends no further requests.
        let is_time = || ended_at.elapsed() >= pause && (has_points || scrub.newest.get().is_some());
        while !scrub.is_due.take() && !is_time() {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}

/// The passes that together read every object once.
#[derive(Default)]
struct Cycle {
    passes: u64,
    /// What the last pass has left for later ones.
    unread_bytes: u64,
    /// Whether the store failed a read of the last pass.
    has_failed: bool,
    /// The modification times of the objects that were read and are intact, by name.
    intact: HashMap<String, i64>,
}

impl Cycle {
    /// Returns whether there are restore points.
    async fn pass(&mut self, service: &Service) -> Result<bool> {
        let (store, cluster_id, scrub) = (&service.store, &*service.server.cluster_id, &service.scrub);
        let (newest, mut damage) = (scrub.newest.get(), BTreeMap::new());
        let ids = crate::list(store, cluster_id).await?;
        if let Some(id) = newest.filter(|id| !ids.contains(id) && scrub.newest.get() == newest) {
            damage.insert(id, manifest_damage(cluster_id, id, MISSING));
        }
        if !ids.is_empty() {
            damage.extend(self.check_points(service, &ids).await?);
        }
        scrub.damage.replace(damage);
        Ok(!ids.is_empty())
    }

    async fn check_points(&mut self, service: &Service, ids: &[PointId]) -> Result<Vec<(PointId, Vec<DamagedObject>)>> {
        let (cluster_id, scrub) = (&*service.server.cluster_id, &service.scrub);
        let (budget, intact) = (Cell::new(PASS_BYTES_MAX), RefCell::new(&mut self.intact));
        let (reads, sizes) = (RefCell::new(HashMap::<String, i64>::new()), RefCell::new(HashMap::<String, u64>::new()));
        // A random sample, so that every partition has its turn even if the passes never catch up.
        let share = PASS_BYTES_MAX as f64 / self.unread_bytes.max(PASS_BYTES_MAX) as f64;
        let had_failed = std::mem::take(&mut self.has_failed);
        let should_read = |object: &Object| {
            let is_first_use = sizes.borrow_mut().insert(object.name.clone(), object.size).is_none();
            let is_unread = intact.borrow().get(&object.name) != Some(&object.modified_ms);
            let is_sampled = is_first_use && is_unread && budget.get() > 0 && rand::random::<f64>() < share;
            let should_read = is_sampled || scrub.suspects.borrow().contains(&object.name);
            if should_read {
                budget.set(budget.get().saturating_sub(object.size));
                intact.borrow_mut().remove(&object.name);
                reads.borrow_mut().insert(object.name.clone(), object.modified_ms);
            }
            should_read
        };
        let (verifier, mut damage) = (Verifier::new(&service.store, cluster_id, &should_read).await?, Vec::new());
        for &id in ids.iter().rev() {
            let result = verifier.run(id, &|_, _| {}).await;
            let mut reads = reads.take();
            let damaged = match result {
                Ok(result) => {
                    for object in &result.damaged {
                        reads.remove(&object.name);
                    }
                    scrub.suspects.borrow_mut().retain(|name| !reads.contains_key(name));
                    intact.borrow_mut().extend(reads);
                    result.damaged
                }
                Err(Error::UnknownPoint { .. }) => continue,
                Err(error @ Error::Store(_)) => {
                    // If it fails again, an object may be archived, or on a bad disk.
                    self.has_failed = true;
                    scrub
                        .suspects
                        .borrow_mut()
                        .extend(reads.into_keys().filter(|name| error.to_string().contains(name.as_str())));
                    if !had_failed {
                        return Err(error);
                    }
                    manifest_damage(cluster_id, id, error)
                }
                Err(error) => manifest_damage(cluster_id, id, error),
            };
            scrub.suspect(&damaged);
            damage.extend((!damaged.is_empty()).then_some((id, damaged)));
        }
        let sizes = sizes.take();
        self.intact.retain(|name, _| sizes.contains_key(name));
        self.unread_bytes =
            sizes.iter().filter(|(name, _)| !self.intact.contains_key(*name)).map(|(_, size)| *size).sum();
        self.passes += 1;
        if self.passes >= CYCLE_PASSES_MIN && self.unread_bytes < PASS_BYTES_MAX {
            self.passes = 0;
            self.intact.clear();
        }
        Ok(damage)
    }
}

fn manifest_damage(cluster_id: &str, id: PointId, problem: impl ToString) -> Vec<DamagedObject> {
    let name = layout::manifest(cluster_id, id);
    vec![DamagedObject { owner: "manifest".to_owned(), name, problem: problem.to_string() }]
}

fn problem(damage: &BTreeMap<PointId, Vec<DamagedObject>>) -> Option<Problem> {
    let newest = damage.keys().next_back()?;
    let ids: Vec<String> = damage.keys().rev().take(NAMES_MAX).map(PointId::to_string).collect();
    let topics: BTreeSet<&str> =
        damage.values().flatten().filter_map(|it| Some(it.owner.rsplit_once('-')?.0)).collect();
    Some(Problem {
        kind: ProblemKind::DamagedRestorePoints,
        summary: match damage.len() {
            1 => "1 restore point is damaged or incomplete".to_owned(),
            count => format!("{count} restore points are damaged or incomplete"),
        },
        detail: format!(
            "Objects are missing, damaged or unreadable in {}. A restore can fail, or lack records.",
            ids.join(", ")
        ),
        remedy: "Put the objects back, or run `leat backup --full` and delete the damaged points.".to_owned(),
        command: Some(format!("leat backup verify {newest}")),
        topics: topics.into_iter().take(NAMES_MAX).map(str::to_owned).collect(),
        ..Problem::default()
    })
}
