//! Builds the state of a stage on one partition from the saved states of another graph's stage.
//!
//! The old partitions are read one after another, each into a store of its own, and rewritten a chunk
//! at a time. Both stores spill, so neither state has to fit in memory.

use std::sync::Arc;

use bytes::Bytes;
use leat_plan::graph::{Migration, NodeCounts, NodeMigration};
use leat_rows::codec::Reader;
use leat_state::{Backend, Export, Store, visit_chunk};

use super::{GraphStage, Input, StageConfig};
use crate::RestoreError;
use crate::migrator::{Destination, Migrator, SavedEntry, UNKNOWN_ENTRY};
use crate::operator::Setup;
use crate::operators::{SetCopy, migrator};
use crate::partitioner::Partitioner;
use crate::stage::StageError;

#[derive(Debug)]
pub struct StageMigration {
    config: StageConfig,
    backend: Arc<Backend>,
    /// The old and the new number of the stage's partitions.
    partitions: (i32, i32),
    partitioner: Partitioner,
    stage: GraphStage,
    vertices: Vec<VertexMigration>,
    /// That of any old partition: at a savepoint, all have received the same progress.
    header: Bytes,
    current: Option<OldPartition>,
}

#[derive(Debug)]
struct VertexMigration {
    setup: Setup,
    migration: NodeMigration,
    migrator: Option<Box<dyn Migrator>>,
    counts: NodeCounts,
}

#[derive(Debug)]
struct OldPartition {
    key_suffix: Vec<u8>,
    store: Store,
    export: Export,
    sets: Vec<SetCopy>,
}

impl VertexMigration {
    /// Replaces what an old operator has saved by what the new one restores.
    fn rewrite(&self, counts: &mut NodeCounts, saved: &mut Vec<u8>) {
        *counts = self.counts;
        if let Some(migrator) = &self.migrator {
            saved.clear();
            migrator.save(saved);
        }
    }
}

impl StageMigration {
    pub fn new(
        config: StageConfig,
        backend: Arc<Backend>,
        migration: &Migration,
        partitions: (i32, i32),
    ) -> Result<StageMigration, RestoreError> {
        let stage = GraphStage::new(config.clone(), Store::new(backend.clone()))?;
        let partitioner = Partitioner::new(&config.graph, &config.schemas)?;
        let (setup_of, mut vertices) = (config.setups(), Vec::new());
        for vertex in &stage.dataflow.vertices {
            let (setup, migration) = (setup_of(vertex.node), migration.nodes[vertex.node].clone());
            let migrator = migrator(&config.graph.nodes[vertex.node].kind, &setup, &migration)?;
            vertices.push(VertexMigration { setup, migration, migrator, counts: NodeCounts::default() });
        }
        Ok(StageMigration {
            config,
            backend,
            partitions,
            partitioner,
            stage,
            vertices,
            header: Bytes::new(),
            current: None,
        })
    }

    /// The old partitions that can have keys of this one: a hash has the same remainder in both by
    /// every common divisor of their counts.
    pub fn old_partitions(&self) -> impl Iterator<Item = i32> + use<> {
        let (mut divisor, mut remainder) = self.partitions;
        while remainder > 0 {
            (divisor, remainder) = (remainder, divisor % remainder);
        }
        (self.config.partition % divisor..self.partitions.0).step_by(divisor as usize)
    }

    /// Starts with the state of an old partition, once [`StageMigration::step`] has returned false.
    pub fn add(&mut self, partition: i32, header: Bytes, mut store: Store) -> Result<(), RestoreError> {
        // The counts of past rows go to one new partition, so that their sums stay.
        let inherits_counts = partition % self.partitions.1 == self.config.partition;
        let mut reader = GraphStage::new(self.config.clone(), Store::new(self.backend.clone()))?;
        let warnings = reader.restore_with(&header, &mut |index, counts, saved| {
            let vertex = &mut self.vertices[index];
            if inherits_counts {
                counts.kept = [0; 2];
                vertex.counts.values_mut().zip(counts.values_mut()).for_each(|(sum, count)| *sum += *count);
            }
            if let Some(migrator) = &mut vertex.migrator {
                let mut saved = Reader::new(saved);
                migrator.add_header(&mut saved)?;
                saved.expect_end()?;
            }
            vertex.rewrite(counts, saved);
            Ok(())
        })?;
        if inherits_counts {
            self.stage.dataflow.warnings.add(&warnings);
        }
        let key_suffix = if self.old_partitions().count() > 1 { partition.to_be_bytes().to_vec() } else { Vec::new() };
        self.current = Some(OldPartition { key_suffix, export: store.export(None)?, store, sets: Vec::new() });
        self.header = header;
        Ok(())
    }

    /// Does a bounded amount of work. Returns false once the current partition is done.
    pub fn step(&mut self) -> Result<bool, RestoreError> {
        let Some(old) = &mut self.current else { return Ok(false) };
        let (store, mut chunk) = (&mut self.stage.store, Vec::new());
        if let Some(set) = old.sets.last_mut() {
            if !set.copy_page(&mut old.store, store)? {
                old.sets.pop();
            }
        } else if old.export.next_chunk(&mut chunk)? {
            let split = (self.partitions.0 % self.partitions.1 != 0).then_some(self.partitions.1);
            visit_chunk::<StageError>(&chunk, |group, key, value| {
                let is_owner = |it: &&mut VertexMigration| it.migrator.is_some() && it.setup.slot == group.table >> 8;
                let Some(VertexMigration { setup, migration, migrator: Some(migrator), counts }) =
                    self.vertices.iter_mut().find(is_owner)
                else {
                    return Err(UNKNOWN_ENTRY.into());
                };
                let (key_suffix, kept, sets) = (&old.key_suffix[..], &mut counts.kept, &mut old.sets);
                let (partitioner, store) = (&mut self.partitioner, &mut *store);
                let mut to = Destination { setup, migration, split, partitioner, key_suffix, store, kept, sets };
                migrator.add_entry(SavedEntry { table: group.table as u8, group: group.key, key, value }, &mut to)
            })?;
        } else {
            self.current = None;
        }
        store.maintain()?;
        Ok(self.current.is_some())
    }

    pub fn finish(mut self) -> Result<GraphStage, RestoreError> {
        self.stage.restore_with(&self.header, &mut |index, counts, saved| {
            self.vertices[index].rewrite(counts, saved);
            Ok(())
        })?;
        if let Input::Exchange(receiver) = &mut self.stage.input {
            receiver.rescale(&self.config);
        }
        Ok(self.stage)
    }
}
