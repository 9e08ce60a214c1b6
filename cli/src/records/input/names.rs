//! Column names: looks up those that options mention, and lists them in messages.

/// How many names a message lists.
const LISTED_NAMES_MAX: usize = 40;

/// Whether two names are equal if case and punctuation are ignored.
pub(super) fn are_similar(left: &str, right: &str) -> bool {
    fn letters(name: &str) -> impl Iterator<Item = char> {
        name.chars().filter(|char| char.is_alphanumeric()).flat_map(char::to_lowercase)
    }
    left == right || (letters(left).next().is_some() && letters(left).eq(letters(right)))
}

/// Finds the column with this name, or else the only one with a similar name.
pub(super) fn find(columns: &[String], name: &str) -> Result<usize, String> {
    let found = columns.iter().position(|column| column == name).or_else(|| {
        let mut similar = (0..columns.len()).filter(|&index| are_similar(&columns[index], name));
        similar.next().filter(|_| similar.next().is_none())
    });
    found.ok_or_else(|| format!("no column `{name}`: the columns are {}", list(columns, LISTED_NAMES_MAX)))
}

/// Joins the first `count_max` names, and counts the others.
pub(super) fn list(names: &[String], count_max: usize) -> String {
    match names.split_at_checked(count_max) {
        Some((listed, others)) if !others.is_empty() => format!("{} and {} more", listed.join(", "), others.len()),
        _ => names.join(", "),
    }
}

/// The name of a column that has none, as in DuckDB.
pub(super) fn positional(index: usize) -> String {
    format!("column{index}")
}
