//! Where a query ends in the topic of a view, so that all its rows are those of one cut.

use std::time::Duration;

use leat_metadata::Topic;
use leat_planner::notice::{Code, Notice};

use crate::Pipelines;
use crate::boundary::{self, Ends, NoBoundary, Writer};

/// A view that is further behind is read as it is.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The ends of the cut that a pipeline has written last. There are none for other topics, nor while it does not run.
pub async fn view_cut(pipelines: &Pipelines, topic: &Topic) -> (Ends, Option<Notice>) {
    let image = pipelines.server.image();
    if !Writer::of(&image, &pipelines.catalog(&image), topic.id).is_some_and(|writer| writer.is_pipeline()) {
        return (Ends::new(), None);
    }
    match boundary::find(pipelines, topic.id, TIMEOUT).await {
        Ok(ends) => (ends, None),
        Err(NoBoundary::Timeout(Writer { name: writer, .. })) => {
            let message = format!(
                "The rows of {} can be from different cuts, because {writer} is behind or unavailable; see SHOW PIPELINES.",
                topic.name
            );
            (Ends::new(), Some(Notice::new(Code::IncompleteResult, message)))
        }
        Err(_) => (Ends::new(), None),
    }
}
