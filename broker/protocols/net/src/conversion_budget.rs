//! The memory of fetch responses that are converted to an old message format. Unlike other fetch
//! responses, they are not sent from files.
//!
//! They count against the budget of requests in flight until they are sent, but take at most half
//! of it, so that old consumers that stop reading cannot block other clients. While a conversion
//! waits for memory, the connections of such consumers are closed, so that they cannot block other
//! old consumers either.

use std::sync::Arc;

use super::{Budget, Permit};

/// The share of the request budget that converted responses may take.
#[derive(Debug)]
pub struct ConversionBudget {
    share: Arc<Budget>,
    requests: Arc<Budget>,
}

/// The memory of one converted response, released on drop.
#[derive(Debug)]
pub struct ConversionPermit {
    /// Released before `share`, which admits the next conversion. Otherwise both would count at
    /// once, and exceed half of the budget.
    requests: Permit,
    share: Permit,
    reserved_bytes: usize,
}

impl ConversionBudget {
    pub(crate) fn new(requests: Arc<Budget>) -> ConversionBudget {
        ConversionBudget { share: Budget::new(requests.limit_bytes() / 2), requests }
    }

    /// Waits until `bytes` fit into the share. It does not wait for the request budget: the caller
    /// holds a part of that already, so callers could wait for each other.
    pub async fn acquire(&self, bytes: usize) -> ConversionPermit {
        let share = self.share.acquire(bytes).await;
        ConversionPermit { share, requests: self.requests.charge(bytes), reserved_bytes: bytes }
    }

    /// Completes once a conversion is waiting for memory.
    pub(crate) async fn exhausted(&self) {
        self.share.exhausted().await;
    }
}

impl ConversionPermit {
    /// Corrects the reservation to the size of the response. An excess, which a single large
    /// message can cause, delays only other conversions.
    pub fn resize(&mut self, bytes: usize) {
        self.requests.resize(bytes.min(self.reserved_bytes));
        self.share.resize(bytes);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::{Context, Wake, Waker};

    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn conversions_leave_half_of_the_budget_to_requests() {
        let requests = Budget::new(100);
        let conversions = ConversionBudget::new(requests.clone());
        let acquire = || conversions.acquire(25).now_or_never();
        let (mut first, second) = (acquire().unwrap(), acquire().unwrap());
        assert!(acquire().is_none());
        first.resize(1000);
        assert_eq!(requests.used_bytes(), 50);
        drop(second);
        assert!(acquire().is_none(), "the large response is not sent yet");
        first.resize(10);
        assert_eq!(requests.used_bytes(), 10);
        assert!(acquire().is_some());
        drop(first);
        assert_eq!(requests.used_bytes(), 0);
    }

    /// Records the use of a budget at the moment from which another thread could run the task.
    struct UsageProbe(Arc<Budget>, AtomicUsize);

    impl Wake for UsageProbe {
        fn wake(self: Arc<Self>) {
            self.1.store(self.0.used_bytes(), Ordering::Relaxed);
        }
    }

    #[test]
    fn the_request_budget_is_released_before_the_next_conversion_wakes() {
        let releases: [fn(ConversionPermit); 2] = [drop, |mut permit| permit.resize(0)];
        for release in releases {
            let probe = Arc::new(UsageProbe(Budget::new(100), AtomicUsize::new(usize::MAX)));
            let conversions = ConversionBudget::new(probe.0.clone());
            let whole_share = conversions.acquire(50).now_or_never().unwrap();
            let mut next = Box::pin(conversions.acquire(50));
            assert!(next.poll_unpin(&mut Context::from_waker(&Waker::from(probe.clone()))).is_pending());
            release(whole_share);
            assert_eq!(probe.1.load(Ordering::Relaxed), 0);
        }
    }

    #[test]
    fn the_budget_is_exhausted_only_while_a_conversion_waits() {
        let conversions = ConversionBudget::new(Budget::new(100));
        let is_exhausted = || conversions.exhausted().now_or_never().is_some();
        let _whole_share = conversions.acquire(50).now_or_never().unwrap();
        assert!(!is_exhausted());
        let mut waiting = Box::pin(conversions.acquire(1));
        assert!(waiting.as_mut().now_or_never().is_none());
        assert!(is_exhausted());
        drop(waiting);
        assert!(!is_exhausted());
    }
}
