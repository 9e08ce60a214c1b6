//! Passes to the compiler, as settings, what only the registry knows about a statement's types.

use leat_config::Overrides;
use leat_planner::compile::{self, Action, Compiled, Corrections, RELEASED_TYPES_SETTING, TypeOrigin, schema_needs};
use leat_planner::sql::Statement;
use leat_sql_runtime::Catalog;

use crate::infer::Context;
use crate::reader_schemas::ImageVersions;
use crate::schemas::CallerSubjects;
use crate::settings;

/// The statement's settings, with the units of its sources' times, and the widths of their floats.
pub(super) fn with_units(cx: Context<'_>, catalog: &Catalog, statement: &Statement) -> Overrides {
    let mut settings = cx.settings.clone();
    if Corrections::of(&settings).coerces_inferred_columns {
        settings.extend(compile::encoding_settings(
            statement,
            &catalog.definitions,
            &ImageVersions::new(cx.authorizer.server),
        ));
    }
    settings
}

/// Compiles a pipeline over inferred columns for the types that its subjects have, if those are others.
/// Only a first plan shows which subjects it writes.
pub(super) async fn compile_for_subjects(
    cx: Context<'_>,
    catalog: &Catalog,
    statement: &Statement,
    action: &Action,
) -> Option<(Compiled, Overrides)> {
    let Action::Create { definition, .. } = action else { return None };
    if !definition.has_schemas() || definition.type_origin == TypeOrigin::Statement {
        return None;
    }
    let (server, mut settings) = (cx.authorizer.server, cx.settings.clone());
    let subjects = CallerSubjects::open(server, cx.out.caller()).await.ok()?;
    let coerces = Corrections::of(&settings).coerces_inferred_columns;
    if coerces {
        settings.extend(schema_needs(action).iter().filter_map(|need| need.registered_types(&subjects)));
    } else {
        settings.insert(RELEASED_TYPES_SETTING.to_owned(), "true".to_owned());
    }
    if settings == *cx.settings {
        return None;
    }
    let fitted = settings::compile(server, catalog, statement, &settings, false).ok()?;
    (coerces || compile::needs_released_types(action, &fitted.action, &subjects)).then_some((fitted, settings))
}
