//! Estimates what the stored statements take on every broker, whether or not it runs their tasks.

use leat_metadata::{Image, Statement, VIEW_SETTING};

/// The memory for each byte of a stored graph, which is also decoded, and may be compiled again.
const GRAPH_FACTOR: usize = 8;

/// The memory for each byte of a stored definition, which a catalog has twice in decoded form.
const RESOLUTION_FACTOR: usize = 4;

/// The memory for each byte of text, if it is compiled, or kept as a syntax tree.
const TEXT_FACTOR: usize = 16;
const SYNTAX_FACTOR: usize = 96;

pub(super) fn estimate_bytes(image: &Image) -> u64 {
    image.statements().map(|statement| statement_bytes(statement) as u64).sum()
}

fn statement_bytes(statement: &Statement) -> usize {
    let text_factor = if statement.settings.contains_key(VIEW_SETTING) { SYNTAX_FACTOR } else { TEXT_FACTOR };
    let previous = statement.previous_generations.iter().map(|it| (&it.text, &it.plan));
    let generations = previous.chain([(&statement.text, &statement.plan)]);
    generations.map(|(text, plan)| text.len() * text_factor + plan.len() * GRAPH_FACTOR).sum::<usize>()
        + statement.resolution.len() * RESOLUTION_FACTOR
}
