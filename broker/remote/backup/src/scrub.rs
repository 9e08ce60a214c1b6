//! The metadata leader's periodic check of all restore points, for `leat cluster health`.
//!
//! Every pass finds the objects that are missing or have the wrong size. It also downloads a limited
//! number of bytes, and the next pass continues with other objects.

use std::cell::{Cell, RefCell};
use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};

use bytes::Bytes;
use leat_cluster_api::{DamagedObject, ProblemKind};
use leat_object_store::Object;

use crate::inventory::Inventory;
use crate::schedule::CHECK_INTERVAL;
use crate::service::Service;
use crate::verify::{MISSING, Verifier};
use crate::{Error, PointId, Result, layout};

/// The pause after a pass is this many times `remote.log.manager.task.interval.ms`, ten minutes by
/// default, or this many times the duration of the pass beyond [`SHORT_PASS`] if that is longer.
const PAUSE_FACTOR: u32 = 20;
const SHORT_PASS: Duration = Duration::from_secs(2);

/// Replaces [`PAUSE_FACTOR`] after a pass that has failed.
const RETRY_FACTOR: u32 = 2;

/// What a pass downloads of pieces and chunks that are not suspected: below 1 MiB/s by default.
const PASS_BYTES_MAX: u64 = 512 << 20;

/// Once all objects have been read, they are read again after this many passes: a week by default.
const CYCLE_PASSES_MIN: u64 = 1000;

/// The damaged chunks that a pass asks their replicas to upload again, in random order.
const REPAIRS_MAX: usize = 16;

/// A pin is written again if it is still broken after this time: its point may be being deleted.
const PIN_REPAIR_DELAY: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct Scrub {
    is_due: Cell<bool>,
    /// A cluster without backups sends no further requests.
    pub(crate) has_points: Cell<bool>,
}

impl Scrub {
    pub(crate) fn request_pass(&self) {
        self.is_due.set(true);
    }
}

pub(crate) async fn run(service: &Service) {
    let server = &service.server;
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Some(term) = service.leader_term() else { continue };
        service.damage.load(server, term);
        server.problems.set(ProblemKind::DamagedRestorePoints, service.damage.problem());
        let deposed = async {
            while service.check_leader(term).is_ok() {
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            () = run_passes(service) => {}
            () = deposed => {}
        }
        server.problems.set(ProblemKind::DamagedRestorePoints, None);
    }
}

async fn run_passes(service: &Service) {
    let Service { server, scrub, .. } = service;
    let interval = Duration::from_millis(server.config().remote_log_manager_task_interval_ms);
    let mut cycle = Cycle::default();
    loop {
        let started_at = Instant::now();
        scrub.has_points.set(false);
        let result = cycle.pass(service).await;
        let result = result.inspect_err(|error| tracing::warn!(%error, "could not check the restore points"));
        service.damage.store(server).await;
        server.problems.set(ProblemKind::DamagedRestorePoints, service.damage.problem());
        let factor = if result.is_ok() { PAUSE_FACTOR } else { RETRY_FACTOR };
        let (has_points, excess) = (result.unwrap_or(true), started_at.elapsed().saturating_sub(SHORT_PASS));
        let (pause, ended_at) = (interval.max(excess).saturating_mul(factor), Instant::now());
        let has_new_pin_fault = cycle.broken_pins.values().any(|since| *since >= started_at);
        let pause = if has_new_pin_fault { pause.min(PIN_REPAIR_DELAY) } else { pause };
        let is_time = || ended_at.elapsed() >= pause && (has_points || scrub.has_points.get());
        while !scrub.is_due.take() && !is_time() {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}

/// The passes that together read every object once.
#[derive(Default)]
struct Cycle {
    passes: u64,
    /// Since when each pin is known to be missing or damaged.
    broken_pins: HashMap<String, Instant>,
    /// What the last pass has left for later ones.
    unread_bytes: u64,
    /// The restore points of which the store has refused an object, with the objects that were being read.
    refused: HashMap<PointId, HashSet<String>>,
    /// The modification times of the objects that were read and are intact, by name.
    intact: HashMap<String, i64>,
}

impl Cycle {
    /// Returns whether there are restore points.
    async fn pass(&mut self, service: &Service) -> Result<bool> {
        let Inventory { stored, missing } = service.inventory().await?;
        service.damage.retain(|id| stored.contains(&id));
        self.refused.retain(|id, _| stored.contains(id));
        for &id in &missing {
            service.damage.set(id, &manifest_damage(&service.server.store_prefix(), id, MISSING));
        }
        if !stored.is_empty() {
            self.check_points(service, &stored).await?;
        }
        Ok(!stored.is_empty() || !service.recorded_points().is_empty())
    }

    /// Writes the pins that an earlier pass has found broken too. Without one, tiering deletes its chunks.
    async fn repair_pins(&mut self, service: &Service, pins: HashMap<String, Bytes>) -> Result<()> {
        self.broken_pins.retain(|name, _| pins.contains_key(name));
        for (name, content) in pins {
            let since = *self.broken_pins.entry(name.clone()).or_insert_with(Instant::now);
            if since.elapsed() >= PIN_REPAIR_DELAY && service.owns_store().await? {
                service.store.put(&name, content).await?;
                tracing::warn!(name, "wrote a missing or damaged pin again");
                // Causes another pass soon, which clears the problem.
                self.broken_pins.insert(name, Instant::now());
            }
        }
        Ok(())
    }

    async fn check_points(&mut self, service: &Service, ids: &[PointId]) -> Result<()> {
        let (cluster_id, damage) = (&*service.server.store_prefix(), &service.damage);
        let (budget, intact) = (Cell::new(PASS_BYTES_MAX), RefCell::new(&mut self.intact));
        let (reads, sizes) = (RefCell::new(HashMap::<String, i64>::new()), RefCell::new(HashMap::<String, u64>::new()));
        // A random sample, so that every partition has its turn even if the passes never catch up.
        let share = PASS_BYTES_MAX as f64 / self.unread_bytes.max(PASS_BYTES_MAX) as f64;
        let refused = RefCell::new(&mut self.refused);
        let should_read = |object: &Object| {
            let is_first_use = sizes.borrow_mut().insert(object.name.clone(), object.size).is_none();
            let is_unread = intact.borrow().get(&object.name) != Some(&object.modified_ms);
            let is_sampled = is_first_use && is_unread && budget.get() > 0 && rand::random::<f64>() < share;
            let was_refused = refused.borrow().values().any(|names| names.contains(&object.name));
            let should_read = is_sampled || was_refused || damage.is_corrupt(&object.name);
            if should_read {
                budget.set(budget.get().saturating_sub(object.size));
                intact.borrow_mut().remove(&object.name);
                reads.borrow_mut().insert(object.name.clone(), object.modified_ms);
            }
            should_read
        };
        let verifier = Verifier::new(&service.store, cluster_id, &should_read).await?;
        for &id in ids.iter().rev() {
            let before = damage.of(id);
            let result = verifier.run(id, &|_, _| {}).await;
            let mut reads = reads.take();
            let damaged = match result {
                Ok(result) => {
                    for object in &result.damaged {
                        reads.remove(&object.name);
                    }
                    refused.borrow_mut().remove(&id);
                    intact.borrow_mut().extend(reads);
                    result.damaged
                }
                Err(Error::UnknownPoint { .. }) => continue,
                Err(Error::Store(error)) if error.is_outage() => return Err(error.into()),
                Err(error @ Error::Store(_)) => {
                    // If it is refused again, an object may be archived.
                    if refused.borrow_mut().insert(id, reads.into_keys().collect()).is_none() || !before.is_empty() {
                        continue;
                    }
                    manifest_damage(cluster_id, id, error)
                }
                Err(error) => manifest_damage(cluster_id, id, error),
            };
            // A verification that has ended meanwhile has read more.
            if damage.of(id) == before {
                damage.set(id, &damaged);
            }
        }
        for (group, chunk) in verifier.damaged_chunks.take().into_iter().take(REPAIRS_MAX) {
            // The next pass sees the outcome.
            leat_tiering::repair_chunk(&service.server, group, chunk).await;
        }
        let (sizes, pins) = (sizes.take(), verifier.pin_repairs.take());
        self.intact.retain(|name, _| sizes.contains_key(name));
        self.unread_bytes =
            sizes.iter().filter(|(name, _)| !self.intact.contains_key(*name)).map(|(_, size)| *size).sum();
        self.passes += 1;
        if self.passes >= CYCLE_PASSES_MIN && self.unread_bytes < PASS_BYTES_MAX {
            self.passes = 0;
            self.intact.clear();
        }
        self.repair_pins(service, pins).await
    }
}

fn manifest_damage(cluster_id: &str, id: PointId, problem: impl ToString) -> Vec<DamagedObject> {
    let name = layout::manifest(cluster_id, id);
    vec![DamagedObject { owner: "manifest".to_owned(), name, problem: problem.to_string() }]
}
