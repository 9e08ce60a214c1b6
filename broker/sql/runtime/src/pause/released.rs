//! Converts the reasons that are stored or reported without a code, as they are below feature
//! level 6. Nothing else reads the text of a reason.

use leat_metadata::record::{PauseCause, ReasonCode};

pub(super) fn pause_cause(reason: &str) -> PauseCause {
    let rest = reason.strip_prefix("its cycle of topics fed back more than ");
    match rest.and_then(|rest| rest.split(' ').next()?.parse().ok()) {
        Some(feedback_ratio) => PauseCause { feedback_ratio, ..ReasonCode::Feedback.into() },
        None => PauseCause::default(),
    }
}

pub(crate) fn stop_code(reason: &str) -> ReasonCode {
    match reason.contains("move the pipeline to the operator graph with UPGRADE") {
        true => ReasonCode::LinearMemory,
        false => ReasonCode::Unspecified,
    }
}

#[cfg(test)]
mod tests {
    use leat_operators::stage::StageError;

    use super::*;

    #[test]
    fn reasons_without_a_code_get_one() {
        let cause = pause_cause("its cycle of topics fed back more than 1000 records for each that entered it");
        assert_eq!((cause.code(), cause.feedback_ratio), (ReasonCode::Feedback, 1000));
        assert_eq!(pause_cause("it held back 1000 bytes").code(), ReasonCode::Unspecified);
        assert_eq!(stop_code(&StageError::EntryTooLarge(1).to_string()), ReasonCode::LinearMemory);
        assert_eq!(stop_code("its state is lost: recreate the pipeline"), ReasonCode::Unspecified);
    }
}
