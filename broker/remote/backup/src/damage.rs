//! What the metadata leader knows of damage to restore points. From feature level 5 it is stored in
//! the metadata, since finding a corrupt object again could take the next leader a week.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use leat_cluster_api::{DamagedObject, Problem, ProblemKind};
use leat_metadata::Kind;
use leat_metadata::record::{BackupDamage, BackupDamageChanged};
use leat_node::server::Server;

use crate::verify::MISSING;
use crate::{PointId, layout};

/// Of each restore point. Every pass downloads the corrupt ones again.
const OBJECTS_MAX: usize = 8;
const STORED_OBJECTS_MAX: usize = 1000;

/// The most restore points, and topics, that the problem names.
const NAMES_MAX: usize = 5;

#[derive(Default)]
pub(crate) struct KnownDamage {
    /// The leadership that `points` was loaded for.
    term: Cell<Option<u64>>,
    points: RefCell<BTreeMap<PointId, Vec<BackupDamage>>>,
}

impl KnownDamage {
    /// Takes over what earlier leaders have found, once per term.
    pub(crate) fn load(&self, server: &Server, term: u64) {
        let image = server.image();
        if self.term.replace(Some(term)) == Some(term) {
            return;
        }
        let mut points = self.points.borrow_mut();
        points.clear();
        for object in image.backup_damage() {
            if let Ok(id) = object.point.parse::<PointId>() {
                points.entry(id).or_default().push(object.clone());
            }
        }
    }

    /// Replaces the damage of a restore point.
    pub(crate) fn set(&self, id: PointId, damaged: &[DamagedObject]) {
        let convert = |object: &DamagedObject| BackupDamage {
            point: id.to_string(),
            name: object.name.clone(),
            topic: object.owner.rsplit_once('-').map_or("", |(topic, _)| topic).to_owned(),
            is_missing: object.problem == MISSING,
        };
        let mut objects: Vec<BackupDamage> = damaged.iter().map(convert).collect();
        objects.sort_by_key(|object| (object.is_missing, !is_corrupt_piece(object)));
        objects.truncate(OBJECTS_MAX);
        match objects.is_empty() {
            true => self.points.borrow_mut().remove(&id),
            false => self.points.borrow_mut().insert(id, objects),
        };
    }

    pub(crate) fn retain(&self, keeps: impl Fn(PointId) -> bool) {
        self.points.borrow_mut().retain(|id, _| keeps(*id));
    }

    pub(crate) fn of(&self, id: PointId) -> Vec<BackupDamage> {
        self.points.borrow().get(&id).cloned().unwrap_or_default()
    }

    /// Whether a backup could inherit damage from this point: it shares pieces without reading them.
    pub(crate) fn has_corrupt_piece(&self, id: PointId) -> bool {
        self.of(id).iter().any(is_corrupt_piece)
    }

    pub(crate) fn is_corrupt(&self, name: &str) -> bool {
        self.points.borrow().values().flatten().any(|object| !object.is_missing && object.name == name)
    }

    /// Stores the damage if it has changed.
    pub(crate) async fn store(&self, server: &Server) {
        let objects: Vec<BackupDamage> =
            self.points.borrow().values().rev().flatten().take(STORED_OBJECTS_MAX).cloned().collect();
        let image = server.image();
        if image.backup_damage() != &objects[..]
            && let Err(error) =
                server.commit_records(vec![Kind::BackupDamageChanged(BackupDamageChanged { objects }).into()]).await
        {
            tracing::warn!(%error, "could not store the damage of restore points; the next check retries");
        }
    }

    pub(crate) fn problem(&self) -> Option<Problem> {
        let damage = self.points.borrow();
        let newest = damage.keys().next_back()?;
        let ids: Vec<String> = damage.keys().rev().take(NAMES_MAX).map(PointId::to_string).collect();
        let topics: BTreeSet<&str> =
            damage.values().flatten().map(|it| it.topic.as_str()).filter(|topic| !topic.is_empty()).collect();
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
}

fn is_corrupt_piece(object: &BackupDamage) -> bool {
    !object.is_missing && object.name.ends_with(layout::PIECE_SUFFIX)
}
