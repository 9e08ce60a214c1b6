//! Users that authenticate with a password.

use std::cmp::Reverse;
use std::sync::Arc;

use super::apply::{Outcome, RecordError};
use super::image::Image;
use super::level::CREDENTIAL_SEQUENCE_LEVEL;
use super::record::{CredentialRemoved, CredentialSet};

/// The most credentials that are scanned to find a decoy for an unknown user.
const DECOY_SCAN_MAX: usize = 64;

impl Image {
    /// Whether any user has a credential.
    pub fn has_users(&self) -> bool {
        !self.credentials.is_empty()
    }

    /// All credentials by user.
    pub fn credentials(&self) -> impl Iterator<Item = &Arc<CredentialSet>> {
        self.credentials.values().flatten()
    }

    /// A user's credentials, at most one per mechanism, the newest first. Those whose order was not
    /// recorded are sorted by mechanism, as in release 0.2.0. The order depends only on the
    /// credentials, so it is the same whether a broker has read them from the log or a snapshot.
    pub fn credentials_of(&self, user: &str) -> impl Iterator<Item = &Arc<CredentialSet>> {
        self.credentials.get(user).into_iter().flatten()
    }

    /// The [`CredentialSet::sequence`] for the next credential of a user.
    pub fn next_credential_sequence(&self, user: &str) -> u64 {
        if self.level() < CREDENTIAL_SEQUENCE_LEVEL {
            return 0;
        }
        self.credentials_of(user).next().map_or(0, |newest| newest.sequence).saturating_add(1)
    }

    /// A decoy for an unknown user: the first credential that `matches` accepts, in name order from
    /// `user` on, wrapping around. Authentication proceeds with it, so that neither the iteration
    /// count nor the timing reveals whether the user exists.
    pub fn decoy_credential(
        &self,
        user: &str,
        matches: impl Fn(&CredentialSet) -> bool + Copy,
    ) -> Option<&Arc<CredentialSet>> {
        let after = self.credentials.range(user.to_owned()..).map(|(_, credentials)| credentials);
        let newest_first = after.chain(self.credentials.values()).flatten();
        newest_first.take(DECOY_SCAN_MAX).find(|credential| matches(credential))
    }

    pub(super) fn set_credential(&mut self, record: &CredentialSet) -> Outcome {
        let credentials = self.credentials.entry(record.user.clone()).or_default();
        credentials.retain(|stored| stored.mechanism != record.mechanism);
        credentials.push(Arc::new(record.clone()));
        credentials.sort_by_key(|stored| (Reverse(stored.sequence), stored.mechanism));
        Outcome::Done
    }

    pub(super) fn remove_credential(&mut self, record: &CredentialRemoved) -> Result<Outcome, RecordError> {
        let credentials = self.credentials.get_mut(&record.user).ok_or(RecordError::UnknownCredential)?;
        let position = credentials.iter().position(|stored| stored.mechanism == record.mechanism);
        credentials.remove(position.ok_or(RecordError::UnknownCredential)?);
        if credentials.is_empty() {
            self.credentials.remove(&record.user);
        }
        Ok(Outcome::Done)
    }
}

#[cfg(test)]
mod tests {
    use super::super::record::{Kind, Record};
    use super::*;

    fn set(user: &str, mechanism: i32, iterations: u32) -> Record {
        let (salt, stored_key, server_key) = (vec![1], vec![2], vec![3]);
        Kind::CredentialSet(CredentialSet {
            user: user.to_owned(),
            mechanism,
            iterations,
            salt,
            stored_key,
            server_key,
            sequence: 0,
        })
        .into()
    }

    #[test]
    fn the_newest_credential_does_not_depend_on_the_order_of_log_or_snapshot() {
        // Release 0.2.0 records no sequence, and checks SCRAM-SHA-256.
        for (credentials, newest) in
            [([(1, 0), (2, 0)], 1), ([(2, 0), (1, 0)], 1), ([(1, 0), (2, 1)], 2), ([(2, 1), (1, 2)], 1)]
        {
            let mut image = Image::default();
            for (mechanism, sequence) in credentials {
                let record = CredentialSet { user: "ann".to_owned(), mechanism, sequence, ..CredentialSet::default() };
                image.apply(&Record::from(Kind::CredentialSet(record))).expect("a password");
            }
            assert_eq!(image.credentials_of("ann").next().map(|it| it.mechanism), Some(newest), "{credentials:?}");
            assert_eq!(Image::from_snapshot(&image.to_snapshot()), Ok(image.clone()));
        }
    }

    #[test]
    fn credentials_are_stored_by_user_and_mechanism() {
        let mut image = Image::default();
        assert!(!image.has_users());
        for record in [set("b", 2, 4096), set("b", 1, 4096), set("bc", 1, 8192), set("b", 1, 5000)] {
            image.apply(&record).expect("a password");
        }
        let of = |image: &Image, user| {
            image.credentials_of(user).map(|it| (it.mechanism, it.iterations)).collect::<Vec<_>>()
        };
        assert_eq!((of(&image, "b"), of(&image, "a")), (vec![(1, 5000), (2, 4096)], vec![]));
        assert_eq!(Image::from_snapshot(&image.to_snapshot()), Ok(image.clone()));

        let removed = Record::from(Kind::CredentialRemoved(CredentialRemoved { user: "b".to_owned(), mechanism: 1 }));
        image.apply(&removed).expect("gone");
        assert_eq!(image.apply(&removed), Err(RecordError::UnknownCredential));
        assert_eq!(of(&image, "b"), [(2, 4096)]);
    }

    #[test]
    fn an_unknown_user_gets_a_decoy_credential_based_on_an_adjacent_user() {
        let mut image = Image::default();
        for record in [set("b", 1, 4096), set("d", 1, 8192), set("e", 2, 4096)] {
            image.apply(&record).expect("a password");
        }
        let near = |user, mechanism| {
            let decoy = image.decoy_credential(user, |credential| credential.mechanism == mechanism);
            decoy.map(|credential| credential.iterations)
        };
        assert_eq!(
            (near("a", 1), near("c", 1), near("x", 1), near("a", 2), near("a", 3)),
            (Some(4096), Some(8192), Some(4096), Some(4096), None)
        );
    }

    #[test]
    fn no_hash_is_printed() {
        let printed = format!("{:?}", set("b", 1, 4096));
        assert!(printed.contains("user: \"b\"") && !printed.contains('['), "{printed}");
    }
}
