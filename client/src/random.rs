//! The randomness that affects timing and the choice of brokers. Unit tests seed it, so that a
//! simulation is repeatable. Ids, nonces and salts never come from here. tokio's `watch` channel is
//! here because it wakes its receivers in a random order.

#[cfg(not(test))]
pub(crate) use {rand::rng, std::hash::RandomState, tokio::sync::watch};

#[cfg(test)]
pub(crate) use {
    crate::simulation::watch,
    seeded::{RandomState, rng, set_seed},
};

#[cfg(test)]
mod seeded {
    use std::cell::RefCell;
    use std::hash::{BuildHasherDefault, DefaultHasher};

    use rand::rngs::SmallRng;
    use rand::{RngExt as _, SeedableRng as _};

    pub(crate) type RandomState = BuildHasherDefault<DefaultHasher>;

    thread_local! {
        static SOURCE: RefCell<SmallRng> = RefCell::new(SmallRng::seed_from_u64(0));
    }

    pub(crate) fn set_seed(seed: u64) {
        SOURCE.set(SmallRng::seed_from_u64(seed));
    }

    pub(crate) fn rng() -> SmallRng {
        SmallRng::seed_from_u64(SOURCE.with_borrow_mut(|source| source.random()))
    }
}
