//! Estimates what the stored statements take on every broker, whether or not it runs their tasks.

use leat_config::Overrides;
use leat_metadata::{Image, Statement, VIEW_SETTING};
use leat_sql_catalog::FUNCTION_NAME_PREFIX;

/// The memory for each byte of a stored graph, which is also decoded, and may be compiled again.
const GRAPH_FACTOR: usize = 8;

/// The memory for each byte of a stored definition, which a catalog has twice in decoded form.
const RESOLUTION_FACTOR: usize = 4;

/// The copies of a setting, in the metadata and in a catalog.
const SETTING_FACTOR: usize = 4;

/// The memory for each byte of text, if it is compiled, or kept as a syntax tree.
const TEXT_FACTOR: usize = 16;
const SYNTAX_FACTOR: usize = 96;

pub(super) fn estimate_bytes(image: &Image) -> u64 {
    image.statements().map(|statement| statement_bytes(statement) as u64).sum()
}

fn statement_bytes(statement: &Statement) -> usize {
    let previous = statement.previous_generations.iter().map(|it| (&it.text, &it.settings, &it.plan));
    let generations = previous.chain([(&statement.text, &statement.settings, &statement.plan)]);
    generations
        .map(|(text, settings, plan)| source_bytes(&statement.name, text, settings) + plan.len() * GRAPH_FACTOR)
        .sum::<usize>()
        + statement.resolution.len() * RESOLUTION_FACTOR
}

/// The memory for the text of a statement, and for its settings, which have the functions that it calls.
pub fn source_bytes(name: &str, text: &str, settings: &Overrides) -> usize {
    let keeps_syntax = settings.contains_key(VIEW_SETTING) || name.starts_with(FUNCTION_NAME_PREFIX);
    text.len() * if keeps_syntax { SYNTAX_FACTOR } else { TEXT_FACTOR }
        + settings.values().map(String::len).sum::<usize>() * SETTING_FACTOR
}
