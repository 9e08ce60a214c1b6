//! The kinds of operators. The lists are exhaustive matches, so a new kind does not compile until it
//! is either required here, or excepted because the release cannot have stored it.

use leat_plan::graph::{
    Changelog, Distribution, Graph, JoinKind, JoinMode, NodeKind, Normalize, Phase, RankFunction, RankMode,
};
use leat_plan::{Emit, Window};

/// The required patterns that none of the values matches.
macro_rules! unmatched {
    ($values:expr, [$($required:pat),+] $(, except $excepted:pat)?) => {{
        let mut missing = vec![$(stringify!($required)),+];
        for value in $values {
            match value {
                $($required => missing.retain(|pattern| *pattern != stringify!($required)),)+
                $($excepted => {})?
            }
        }
        missing
    }};
}

/// The kinds that none of the graphs has, although their feature level does.
pub(crate) fn missing(graphs: &[Graph], level: u8) -> Vec<&'static str> {
    let kinds = || graphs.iter().flat_map(|graph| &graph.nodes).map(|node| &node.kind);
    let joins = || kinds().filter_map(|kind| if let NodeKind::Join(it) = kind { Some(it) } else { None });
    let ranks = || kinds().filter_map(|kind| if let NodeKind::Rank(it) = kind { Some(it) } else { None });
    let aggregates = || kinds().filter_map(|kind| if let NodeKind::Aggregate(it) = kind { Some(it) } else { None });
    let windows = || aggregates().filter_map(|aggregate| aggregate.window.as_ref());
    [
        if level >= 5 { missing_of_level_5(kinds()) } else { Vec::new() },
        unmatched!(
            kinds(),
            [
                NodeKind::Scan(_), NodeKind::Calc(_), NodeKind::Unnest(_), NodeKind::Window(_), NodeKind::Union,
                NodeKind::LateFilter(_), NodeKind::Materialize { .. }, NodeKind::Aggregate(_), NodeKind::Join(_),
                NodeKind::Rank(_), NodeKind::Over(_), NodeKind::Sink(_),
                NodeKind::Exchange(Distribution::Hash(_)), NodeKind::Exchange(Distribution::Forward),
                NodeKind::Normalize(Normalize { counts_copies: false, .. }),
                NodeKind::Normalize(Normalize { counts_copies: true, .. })
            ],
            // Only queries for a client, or plans of feature level 5, have these.
            except NodeKind::MatchRecognize(_) | NodeKind::Changelog(_) | NodeKind::TemporalFilter(_) | NodeKind::Values(_) | NodeKind::Analytic(_) | NodeKind::Recursion(_) | NodeKind::Sleep { .. } | NodeKind::Sort(_) | NodeKind::Collect
        ),
        unmatched!(
            joins().map(|it| &it.mode),
            [JoinMode::Regular(_), JoinMode::Interval(_), JoinMode::Lookup(_), JoinMode::Temporal(_)]
        ),
        unmatched!(
            joins().map(|it| it.kind),
            [JoinKind::Inner, JoinKind::Left, JoinKind::Right, JoinKind::Full, JoinKind::Semi, JoinKind::Anti]
        ),
        unmatched!(ranks().map(|it| it.mode), [RankMode::Changes, RankMode::AtWatermark { .. }, RankMode::OnArrival]),
        unmatched!(
            ranks().map(|it| it.function),
            [RankFunction::RowNumber, RankFunction::Rank, RankFunction::DenseRank]
        ),
        unmatched!(
            aggregates().map(|it| (it.phase, it.has_changing_input)),
            [(Phase::Partial, false), (Phase::Partial, true), (Phase::Final, false), (Phase::Final, true)],
            // The optimizer splits it.
            except(Phase::Complete, _)
        ),
        unmatched!(
            aggregates().map(|it| it.window.as_ref().map_or(&Window::None, |it| &it.window)),
            [
                Window::None,
                Window::Hopping { .. },
                Window::Cumulate { .. },
                Window::Session { .. },
                Window::Civil { .. }
            ]
        ),
        unmatched!(windows().map(|it| it.emit), [Emit::Changes, Emit::Final, Emit::OnTime]),
    ]
    .concat()
}

fn missing_of_level_5<'a>(kinds: impl Iterator<Item = &'a NodeKind>) -> Vec<&'static str> {
    unmatched!(
        kinds,
        [
            NodeKind::MatchRecognize(_), NodeKind::TemporalFilter(_), NodeKind::Values(_), NodeKind::Analytic(_),
            NodeKind::Changelog(Changelog { counts_copies: false, .. }),
            NodeKind::Changelog(Changelog { counts_copies: true, .. }),
            NodeKind::Normalize(Normalize { keeps_upserts: true, .. })
        ],
        except _
    )
}
