//! The outcome of authorizing a request before its handler runs, for APIs outside `leat_admin`.

/// The authorization decision for a request. `C` is the connection's context type, and `R` the
/// response type.
pub(crate) enum Decision<C, R> {
    /// The caller is authorized for the whole request and the whole response.
    Allowed,
    /// The handler serves what is left of the request; the closure filters and completes its
    /// response.
    Filtered(PostProcess<C, R>),
    /// The handler does not run, and this response is sent instead.
    Denied(R),
}

type PostProcess<C, R> = Box<dyn FnOnce(&C, &mut R)>;

impl<C: 'static, R: 'static> Decision<C, R> {
    /// The decision for a request from which the `denied` entries were removed: `to_result` builds
    /// the error result of each, and `results_of` selects the list in the response to which those
    /// are appended.
    pub(crate) fn with_denied<T: 'static, A>(
        denied: Vec<T>,
        to_result: impl Fn(T) -> A + 'static,
        results_of: impl FnOnce(&mut R) -> &mut Vec<A> + 'static,
    ) -> Self {
        match denied.is_empty() {
            true => Decision::Allowed,
            false => {
                Decision::finish(move |_, response| results_of(response).extend(denied.into_iter().map(to_result)))
            }
        }
    }

    pub(crate) fn finish(finish: impl FnOnce(&C, &mut R) + 'static) -> Self {
        Decision::Filtered(Box::new(finish))
    }
}
