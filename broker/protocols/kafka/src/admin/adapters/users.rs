//! DescribeUserScramCredentials and AlterUserScramCredentials.

use leat_admin::users::{CredentialAlteration, SaltedPassword};
use leat_protocol::messages::*;
use leat_security::scram::Mechanism;

use super::{Session, error_fields};

pub(crate) async fn describe(
    session: &Session<'_>,
    request: DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    let users: Vec<&str> = request.users.iter().flatten().map(|user| &*user.name).collect();
    let described = session.admin.describe_users(session.caller, &users);
    let (error_code, error_message) = error_fields(&described);
    let results = described.into_iter().flatten().map(|(user, result)| {
        let (error_code, error_message) = error_fields(&result);
        let infos = result.into_iter().flatten().map(|credential| CredentialInfo {
            mechanism: i8::try_from(credential.mechanism).unwrap_or(0),
            iterations: i32::try_from(credential.iterations).unwrap_or(i32::MAX),
        });
        DescribeUserScramCredentialsResult { user, error_code, error_message, credential_infos: infos.collect() }
    });
    DescribeUserScramCredentialsResponse { error_code, error_message, results: results.collect(), ..Default::default() }
}

pub(crate) async fn alter(
    session: &Session<'_>,
    request: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    let deletions = request.deletions.iter().map(|deletion| CredentialAlteration {
        user: &deletion.name,
        mechanism: Mechanism::from_code(deletion.mechanism),
        password: None,
    });
    let upsertions = request.upsertions.iter().map(|upsertion| CredentialAlteration {
        user: &upsertion.name,
        mechanism: Mechanism::from_code(upsertion.mechanism),
        password: Some(SaltedPassword {
            hash: &upsertion.salted_password,
            salt: &upsertion.salt,
            iterations: u32::try_from(upsertion.iterations).unwrap_or(0),
        }),
    });
    let alterations: Vec<_> = deletions.chain(upsertions).collect();
    let results = session.admin.alter_users(session.caller, &alterations).await.into_iter().map(|(user, result)| {
        let (error_code, error_message) = error_fields(&result);
        AlterUserScramCredentialsResult { user: user.into(), error_code, error_message }
    });
    AlterUserScramCredentialsResponse { results: results.collect(), ..Default::default() }
}
