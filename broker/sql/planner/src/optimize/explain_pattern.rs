//! Describes `MATCH_RECOGNIZE` for `EXPLAIN`.

use leat_plan::graph::{MatchRecognize, Navigation, Pattern, Reference, RowsPerMatch, Skip};
use leat_values::value::Type;

use super::explain::{Names, list};

pub(super) fn describe(plan: &MatchRecognize, mut names: Names, output: &[(String, Type)]) -> String {
    names.0.extend(["CLASSIFIER()", "MATCH_NUMBER()"].map(str::to_owned));
    let order = Vec::from_iter(plan.time.into_iter().chain(plan.order.iter().map(|key| key.column)));
    let mut parts = vec![format!("by {}, in the order of {}", names.of(&plan.keys), names.of(&order))];
    parts.push(format!("PATTERN ({})", pattern(plan, &plan.pattern)));
    parts.extend(plan.within_ms.map(|ms| format!("within {ms} ms")));
    parts.extend(plan.shows_timeouts.then(|| "with timeouts".to_owned()));
    parts.extend((plan.rows != RowsPerMatch::One).then(|| "all rows per match".to_owned()));
    parts.push(match &plan.skip {
        Skip::PastLastRow => "SKIP PAST LAST ROW".to_owned(),
        Skip::ToNextRow => "SKIP TO NEXT ROW".to_owned(),
        Skip::ToFirst(target) => format!("SKIP TO FIRST {}", variables(plan, target)),
        Skip::ToLast(target) => format!("SKIP TO LAST {}", variables(plan, target)),
    });
    for variable in &plan.variables {
        let references = Vec::from_iter(variable.references.iter().map(|it| reference(plan, it, &names)));
        parts.extend(variable.condition.iter().map(|it| format!("{} AS {}", variable.name, it.display(&references))));
    }
    let measures = plan.measures.iter().zip(&output[output.len() - plan.measures.len()..]).map(|(it, (name, _))| {
        format!("{}{} AS {name}", if it.is_final { "FINAL " } else { "" }, reference(plan, &it.reference, &names))
    });
    parts.extend((!plan.measures.is_empty()).then(|| format!("MEASURES {}", list(measures))));
    parts.join("; ")
}

fn pattern(plan: &MatchRecognize, part: &Pattern) -> String {
    let operand = |it: &Pattern| match (it, part) {
        (Pattern::Sequence(_) | Pattern::Alternation(_), _)
        | (Pattern::Repetition { .. }, Pattern::Repetition { .. }) => {
            format!("({})", pattern(plan, it))
        }
        _ => pattern(plan, it),
    };
    match part {
        Pattern::Variable(index) => plan.variables[*index].name.clone(),
        Pattern::Sequence(parts) => Vec::from_iter(parts.iter().map(operand)).join(" "),
        Pattern::Alternation(parts) => Vec::from_iter(parts.iter().map(operand)).join(" | "),
        Pattern::Permutation(parts) => format!("PERMUTE({})", list(parts.iter().map(operand))),
        Pattern::Repetition { pattern, min, max, is_greedy } => {
            let quantifier = match (*min, *max) {
                (0, None) => "*".to_owned(),
                (1, None) => "+".to_owned(),
                (0, Some(1)) => "?".to_owned(),
                (min, None) => format!("{{{min},}}"),
                (min, Some(max)) if min == max => format!("{{{min}}}"),
                (min, Some(max)) => format!("{{{min},{max}}}"),
            };
            format!("{}{quantifier}{}", operand(pattern), if *is_greedy { "" } else { "?" })
        }
        Pattern::Exclusion(excluded) => format!("{{- {} -}}", pattern(plan, excluded)),
        Pattern::Start => "^".to_owned(),
        Pattern::End => "$".to_owned(),
    }
}

fn variables(plan: &MatchRecognize, indexes: &[usize]) -> String {
    let names = list(indexes.iter().map(|&index| plan.variables[index].name.clone()));
    if indexes.len() > 1 { format!("({names})") } else { names }
}

fn reference(plan: &MatchRecognize, reference: &Reference, names: &Names) -> String {
    match reference {
        Reference::Column(row, column) => navigation(plan, row, &names.0[*column]),
        Reference::Exists(row) => format!("EXISTS({})", navigation(plan, row, "*")),
        Reference::Classifier(row) => navigation(plan, row, "CLASSIFIER()"),
        Reference::Aggregate(rows, call) if rows.is_empty() => names.calls([&**call]),
        Reference::Aggregate(rows, call) => format!("{} of {}", names.calls([&**call]), variables(plan, rows)),
        Reference::MatchNumber => "MATCH_NUMBER()".to_owned(),
        Reference::Time => "MATCH_ROWTIME()".to_owned(),
        Reference::IsTimeout => "MATCH_TIMED_OUT()".to_owned(),
    }
}

fn navigation(plan: &MatchRecognize, row: &Navigation, value: &str) -> String {
    let mut text = if row.variables.is_empty() {
        value.to_owned()
    } else {
        format!("{}.{value}", variables(plan, &row.variables))
    };
    if row.is_first || row.offset > 0 {
        text = format!("{}({text}, {})", if row.is_first { "FIRST" } else { "LAST" }, row.offset);
    }
    if row.shift != 0 {
        text = format!("{}({text}, {})", if row.shift < 0 { "PREV" } else { "NEXT" }, row.shift.unsigned_abs());
    }
    text
}
