//! Delegation tokens: a program authenticates with one as its owner until it expires.

use leat_client::{
    Admin, AdminConfig, Error, Login, NewDelegationToken, ScramChange, ScramMechanism, SecurityProtocol,
};
use leat_protocol::ErrorCode;
use tempfile::TempDir;

use crate::harness::{Broker, skip_unless_leat, start};

const AUTHORIZER: (&str, &str) = ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");

fn broker(directory: &TempDir, extra_settings: &[(&str, &str)]) -> Broker {
    let sets = [
        ("listeners", "SASL_PLAINTEXT://127.0.0.1:0"),
        ("leat.bootstrap.user", "admin:admin"),
        ("super.users", "User:admin"),
        ("connection.failed.authentication.delay.ms", "0"),
        AUTHORIZER,
    ];
    start(directory.path(), &[&sets, extra_settings].concat()).expect("a broker")
}

async fn connect(broker: &Broker, login: Login) -> Result<Admin, Error> {
    let config: AdminConfig = Admin::builder().security_protocol(SecurityProtocol::SaslPlaintext).login(login);
    config.bootstrap(broker.bootstrap()).build().await
}

fn code<T: std::fmt::Debug>(rejected: Result<T, Error>) -> Option<ErrorCode> {
    rejected.expect_err("a rejection").code()
}

fn is_authentication_error(result: Result<Admin, Error>) -> bool {
    matches!(result, Err(Error::Authentication { .. }))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn token_authenticates_as_its_owner_until_it_expires() {
    if skip_unless_leat("token_authenticates_as_its_owner_until_it_expires") {
        return;
    }
    let (directory, secret) =
        (tempfile::tempdir().expect("a directory"), ("delegation.token.secret.key", "the same on all"));
    let running = broker(&directory, &[secret]);
    let admin = connect(&running, Login::scram_sha_256("admin", "admin")).await.expect("an administrator");
    for user in ["ann", "bob"] {
        let change = ScramChange::set(user, ScramMechanism::Sha512, user);
        admin.alter_scram_credentials(&[change]).await.expect("a response")[0].as_ref().expect("a user");
    }
    let ann = connect(&running, Login::scram_sha_512("ann", "ann")).await.expect("ann");
    let bob = connect(&running, Login::scram_sha_512("bob", "bob")).await.expect("bob");
    let token_request = NewDelegationToken { renewers: vec!["bob".into()], ..NewDelegationToken::default() };
    let token = ann.create_delegation_token(&token_request).await.expect("a token");
    assert_eq!((&*token.owner, &*token.requester), ("User:ann", "User:ann"));
    assert!(!format!("{token:?}").contains(&token.password()));

    // A client that uses the token acts as ann, but cannot create further tokens.
    let token_client = connect(&running, token.login()).await.expect("authentication with the token");
    assert_eq!(
        code(token_client.create_delegation_token(&token_request).await),
        Some(ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED)
    );
    let wrong = Login::delegation_token(token.id.to_string(), "d3Jvbmc=");
    assert!(is_authentication_error(connect(&running, wrong).await));
    let as_user = Login::scram_sha_512(token.id.to_string(), token.password());
    assert!(is_authentication_error(connect(&running, as_user).await));

    // Other users can describe it, renew it or act for ann only if they are authorized.
    assert_eq!(bob.describe_delegation_tokens(&[]).await.expect("a response"), std::slice::from_ref(&token));
    assert!(bob.renew_delegation_token(&token, None).await.expect("a renewer") >= token.expires_ms);
    let request_for_ann = NewDelegationToken { owner: Some("ann".into()), ..NewDelegationToken::default() };
    let rejected = bob.create_delegation_token(&request_for_ann).await;
    assert_eq!(code(rejected), Some(ErrorCode::DELEGATION_TOKEN_AUTHORIZATION_FAILED));
    let token_without_renewers = ann.create_delegation_token(&NewDelegationToken::default()).await.expect("a token");
    assert_eq!(
        code(bob.expire_delegation_token(&token_without_renewers).await),
        Some(ErrorCode::DELEGATION_TOKEN_OWNER_MISMATCH)
    );
    assert_eq!(bob.describe_delegation_tokens(&["ann"]).await.expect("a response").len(), 1);

    // The token survives a restart, and its owner can expire it.
    for client in [admin, ann, bob, token_client] {
        client.close().await;
    }
    running.stop();
    let running = broker(&directory, &[secret]);
    connect(&running, token.login()).await.expect("authentication with the token");
    let ann = connect(&running, Login::scram_sha_512("ann", "ann")).await.expect("ann");
    ann.expire_delegation_token(&token).await.expect("the owner");
    assert!(is_authentication_error(connect(&running, token.login()).await));
    assert_eq!(code(ann.renew_delegation_token(&token, None).await), Some(ErrorCode::DELEGATION_TOKEN_NOT_FOUND));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_secret_there_are_no_tokens() {
    if skip_unless_leat("without_a_secret_there_are_no_tokens") {
        return;
    }
    let directory = tempfile::tempdir().expect("a directory");
    let running = broker(&directory, &[]);
    let admin = connect(&running, Login::scram_sha_256("admin", "admin")).await.expect("an administrator");
    let rejected = admin.create_delegation_token(&NewDelegationToken::default()).await;
    assert_eq!(code(rejected), Some(ErrorCode::DELEGATION_TOKEN_AUTH_DISABLED));
}
