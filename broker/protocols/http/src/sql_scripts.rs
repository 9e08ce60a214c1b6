//! Starts the scripts of a request. The events of several share one response, because a browser
//! opens only six connections to a broker.

use std::sync::Arc;

use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use leat_admin::authentication::Session;
use leat_metadata::ErrorKind;
use leat_sql::{self as sql, BUFFERED_EVENTS_MAX, Event, Failure, Script};
use leat_sql_runtime::Pipelines;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::spawn_local;

use crate::limits::SCRIPT_PERMIT_BYTES;

pub(crate) const BUSY: &str =
    "too many statements are running; try again, or TERMINATE a query that SHOW QUERIES lists";

pub(crate) type Permit = Arc<OwnedSemaphorePermit>;

pub(crate) struct ScriptRunner {
    pub(crate) pipelines: Arc<Pipelines>,
    pub(crate) session: Session,
    pub(crate) permits: Arc<Semaphore>,
}

impl ScriptRunner {
    /// `None` if the broker is too busy for a script of this size.
    pub(crate) fn admit(&self, bytes: usize) -> Option<Permit> {
        self.permits.clone().try_acquire_many_owned(1 + (bytes / SCRIPT_PERMIT_BYTES) as u32).ok().map(Arc::new)
    }

    /// Returns the script's encoded events. Dropping them stops it.
    pub(crate) fn start(&self, script: Script, permit: Option<Permit>, is_sse: bool) -> BoxStream<'static, String> {
        let has_notice_codes = script.has_notice_codes;
        let (sender, events) = mpsc::channel(BUFFERED_EVENTS_MAX);
        let (pipelines, session) = (self.pipelines.clone(), self.session.clone());
        spawn_local(async move {
            sql::run(pipelines, session, script, sender).await;
            drop(permit);
        });
        sql::encode(events, is_sse, has_notice_codes)
    }

    /// Runs each text with the options of `template`, and with a permit of its own.
    pub(crate) fn start_all(&self, texts: Vec<String>, template: &Script, is_sse: bool) -> BoxStream<'static, String> {
        let settings_bytes: usize = template.settings.iter().map(|(name, value)| name.len() + value.len()).sum();
        let start = |(index, text): (usize, String)| {
            let permit = self.admit(settings_bytes);
            let events = match permit.is_some() {
                true => self.start(Script { text, ..template.clone() }, permit.clone(), false),
                false => {
                    let error = Event::Error(Failure::new(ErrorKind::Exhausted, BUSY));
                    stream::iter([error.to_json().to_string()]).boxed()
                }
            };
            events.chain(stream::iter([r#"{"end":true}"#.to_owned()])).map(move |lines| {
                // Unsent events hold memory after their script has ended.
                let _permit = &permit;
                with_index(&lines, index, is_sse)
            })
        };
        stream::select_all(texts.into_iter().enumerate().map(start)).boxed()
    }
}

/// Makes `script` the first field of each line's object.
fn with_index(lines: &str, index: usize, is_sse: bool) -> String {
    let (prefix, end) = if is_sse { ("data: ", "\n\n") } else { ("", "\n") };
    let start = format!(r#"{prefix}{{"script":{index},"#);
    lines.lines().filter_map(|line| line.strip_prefix('{')).flat_map(|fields| [start.as_str(), fields, end]).collect()
}
