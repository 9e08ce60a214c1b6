//! Authorizes statements and filters the catalog for a client. A principal with ALTER on the
//! cluster is allowed everything.

use std::sync::Arc;

use leat_admin::authentication::Session;
use leat_authorizer::{can_use_sql, is_authorization_enabled};
use leat_metadata::acl::{Caller, Operation, Resource};
use leat_metadata::{ErrorKind, Statement};
use leat_planner::compile::Action;
use leat_planner::notice::{Code, Notice};
use leat_planner::sql::{self, ConnectorStatement, FunctionStatement, Show, StatementKind};
use leat_sql_catalog::{
    AuthContext, Denial, MissingPermission, audit_entry, authorize_change, authorize_statement, protect_internal_topics,
};

use super::{EventSender, Failure, ScriptError};
use leat_node::server::Server;
use leat_sql_runtime::Catalog;

/// A client has no permission on any topic.
#[derive(Debug, thiserror::Error)]
#[error("SQL requires a permission on a topic; grant one with `leat acl add NAME --allow read --topic TOPIC`")]
pub struct AccessDenied;

/// Refuses a client that has no permission on any topic, and records that in the audit log.
pub fn authorize_client(server: &Server, session: &Session) -> Result<(), AccessDenied> {
    let client = session.caller().client();
    if can_use_sql(&server.config(), &server.image(), client) {
        return Ok(());
    }
    server.audit.denied(client, Operation::Describe, Resource::Topic, "*");
    Err(AccessDenied)
}

/// Authorizes the client that sent a script.
pub(super) struct SqlAuthorizer<'a> {
    pub(super) server: &'a Server,
    pub(super) session: &'a Session,
}

impl SqlAuthorizer<'_> {
    pub(super) fn with_auth_context<R>(&self, check: impl FnOnce(AuthContext<'_>) -> R) -> R {
        let (config, image) = (self.server.config(), self.server.image());
        check(AuthContext { config: &config, image: &image, client: self.session.caller().client() })
    }

    /// The owner to store with a new statement. `None` without ACLs, so that existing pipelines
    /// keep running once ACLs are enabled.
    pub(super) fn owner(&self) -> Option<Caller> {
        let has_acls = is_authorization_enabled(&self.server.config());
        let client = self.session.caller().client();
        has_acls.then(|| Caller { principal: client.principal.to_owned(), host: client.host })
    }

    /// The part of the catalog that is visible to the client.
    pub(super) fn filter_catalog(&self, catalog: Arc<Catalog>) -> Arc<Catalog> {
        self.with_auth_context(|auth| catalog.for_client(auth))
    }

    /// Whether the client is allowed to know that a topic exists.
    pub(super) fn can_describe(&self, topic: &str) -> bool {
        self.with_auth_context(|auth| auth.is_admin() || auth.can_describe(topic))
    }

    /// Whether the client is allowed to read a topic.
    pub(super) fn can_read(&self, topic: &str) -> bool {
        !self.session.is_expired()
            && self.with_auth_context(|auth| auth.is_admin() || auth.require(Operation::Read, topic).is_ok())
    }

    /// Whether the client is still allowed to write the rows that it has inserted.
    pub(super) fn check_write(&self, topic: &str) -> Result<(), Failure> {
        self.check_session().map_err(ScriptError::into_failure)?;
        let allowed =
            self.with_auth_context(|auth| if auth.is_admin() { Ok(()) } else { auth.require(Operation::Write, topic) });
        allowed.map_err(|missing| self.deny(missing))
    }

    /// Why the client cannot read a topic. `None` unless it exists and the client may know that.
    pub(super) fn missing_read_permission(&self, topic: &str) -> Option<MissingPermission> {
        self.with_auth_context(|auth| {
            let is_visible = auth.image.topic(topic).is_some() && auth.can_describe(topic);
            auth.require(Operation::Read, topic).err().filter(|_| is_visible && !auth.is_admin())
        })
    }

    /// Denies a statement, and records that in the audit log.
    pub(super) fn deny(&self, missing: MissingPermission) -> Failure {
        self.server.audit.denied(self.session.caller().client(), missing.operation, missing.resource, &missing.name);
        missing.into()
    }

    /// Whether the client is allowed to alter a statement: it owns the statement, or has ALTER on
    /// the output topic.
    pub(super) fn can_alter(&self, statement: &Statement) -> bool {
        self.with_auth_context(|auth| auth.is_admin() || authorize_change(auth, None, statement).is_ok())
    }

    /// Applies `leat.sql.enable` and `leat.sql.users`, before anything is compiled or sampled.
    pub(super) fn check_script(&self, statements: &[sql::Statement]) -> Result<(), Failure> {
        statements.iter().try_for_each(|statement| match statement.kind {
            // Tools run it before they delete a topic.
            StatementKind::Show(Show::Pipelines) => Ok(()),
            ref kind if inspects_or_stops(kind) => check_user(self.server, self.session.caller()),
            _ => check_access(self.server, self.session.caller()),
        })
    }

    /// The principal whose queries the client may list and end; `None` for those of all.
    pub(super) fn restricted_principal(&self) -> Option<String> {
        self.with_auth_context(|auth| (!auth.is_admin()).then(|| auth.client.principal.to_owned()))
    }

    pub(super) fn check_session(&self) -> Result<(), ScriptError> {
        if self.session.is_expired() { Err(session_expired()) } else { Ok(()) }
    }

    /// Authorizes a statement and records it in the audit log.
    pub(super) fn authorize(&self, catalog: &Catalog, action: &Action) -> Result<(), ScriptError> {
        self.check_session()?;
        Ok(authorize_as(self.server, self.session.caller(), catalog, action)?)
    }

    /// Whether the client has the permissions for a statement. Nothing is audited.
    pub(super) fn allows(&self, catalog: &Catalog, action: &Action) -> bool {
        self.with_auth_context(|auth| auth.is_admin() || authorize_statement(auth, catalog, action).is_ok())
    }

    /// Like [`SqlAuthorizer::authorize`], ahead of time: only a denial is audited.
    pub(super) fn check(&self, catalog: &Catalog, action: &Action) -> Result<(), ScriptError> {
        match self.allows(catalog, action) {
            true => Ok(()),
            false => self.authorize(catalog, action),
        }
    }

    /// Runs a query, and cancels it if the client loses READ permission on one of `topics`, its
    /// session expires, or it disconnects.
    pub(super) async fn run_while_authorized(
        &self,
        topics: &[String],
        out: &EventSender,
        query: impl Future<Output = Result<(), ScriptError>>,
    ) -> Result<(), ScriptError> {
        tokio::select! {
            result = query => result,
            denial = self.wait_for_revocation(topics) => Err(ScriptError::Failed(denial)),
            () = self.session.expired() => Err(session_expired()),
            () = out.closed() => Err(ScriptError::Disconnected),
        }
    }

    async fn wait_for_revocation(&self, topics: &[String]) -> Failure {
        let mut metadata_changes = self.server.applied();
        loop {
            let check_read_permission = |auth: AuthContext<'_>| match auth.is_admin() {
                true => Ok(()),
                false => topics.iter().try_for_each(|topic| auth.require(Operation::Read, topic)),
            };
            if let Err(denial) = self.with_auth_context(check_read_permission) {
                return denial.into();
            }
            if let Err(denial) = check_access(self.server, self.session.caller()) {
                return denial;
            }
            if metadata_changes.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }
}

/// The notice for a statement that replaces one of another owner.
pub(super) fn owner_notice(catalog: &Catalog, action: &Action, owner: Option<&Caller>) -> Option<Notice> {
    let name = match action {
        Action::Define { definition, already_exists: false, .. }
        | Action::DefineView { definition, already_exists: false, .. }
        | Action::Create { definition, already_exists: false, .. } => &definition.name,
        Action::Connector(statement) => match &**statement {
            ConnectorStatement::AlterTable { name, .. } => &name.text,
            _ => return None,
        },
        _ => return None,
    };
    let replaced = catalog.visible().find(|entry| entry.statement.name == *name)?;
    let [old, new] =
        [replaced.statement.creator.as_ref(), owner].map(|owner| owner.map_or("nobody", |it| it.principal.as_str()));
    (old != new).then(|| Notice::new(Code::Access, format!("The owner of {name} has changed from {old} to {new}.")))
}

/// Whether a statement starts no work.
pub(super) fn inspects_or_stops(kind: &StatementKind) -> bool {
    if let StatementKind::Connector(statement) = kind {
        use ConnectorStatement::{DropConnection, ForceDrop, Pause};
        return statement.is_read_only() || matches!(**statement, Pause(_) | DropConnection { .. } | ForceDrop(_));
    }
    matches!(
        kind,
        StatementKind::Set { .. }
            | StatementKind::Unset(_)
            | StatementKind::Show(_)
            | StatementKind::ShowCreate { .. }
            | StatementKind::Describe { .. }
            | StatementKind::DescribeAll(_)
            | StatementKind::Pause(_)
            | StatementKind::Terminate(_)
            | StatementKind::Drop { .. }
            | StatementKind::Function(FunctionStatement::Drop { .. } | FunctionStatement::ShowCreate(_))
            | StatementKind::DropType { .. }
            | StatementKind::DropSavepoint { .. }
    )
}

/// Fails unless this broker runs SQL, and does so for this caller.
fn check_access(server: &Server, caller: &leat_admin::Caller) -> Result<(), Failure> {
    if !server.config().leat_sql_enable {
        let message =
            "SQL is off on this broker (leat.sql.enable=false): only SHOW, DESCRIBE, PAUSE, TERMINATE and DROP run";
        return Err(Failure::new(ErrorKind::Denied, message));
    }
    check_user(server, caller)
}

fn check_user(server: &Server, caller: &leat_admin::Caller) -> Result<(), Failure> {
    let (config, principal) = (server.config(), caller.client().principal);
    let mut users = config.leat_sql_users.split(';').chain(config.super_users.split(';'));
    if caller.is_internal() || config.leat_sql_users.trim().is_empty() || users.any(|user| user.trim() == principal) {
        return Ok(());
    }
    Err(Failure::new(ErrorKind::Denied, format!("{principal} is not authorized to run SQL: add it to leat.sql.users")))
}

/// Authorizes a statement for a caller, and records it in the audit log.
pub(super) fn authorize_as(
    server: &Server,
    caller: &leat_admin::Caller,
    catalog: &Catalog,
    action: &Action,
) -> Result<(), Failure> {
    let (config, image, client) = (server.config(), server.image(), caller.client());
    if let Some((statement, names)) = audit_entry(action) {
        server.audit.statement(client, statement, &names);
    }
    // A Kafka client can start the pipeline of a view without any script.
    if matches!(action, Action::Create { .. }) {
        check_access(server, caller)?;
    }
    let auth = AuthContext { config: &config, image: &image, client };
    if !caller.is_internal() && !auth.is_admin() {
        authorize_statement(auth, catalog, action).inspect_err(|denial| {
            if let Denial::MissingPermission(missing) | Denial::TopicName(missing) = denial {
                server.audit.denied(client, missing.operation, missing.resource, &missing.name);
            }
        })?;
    }
    Ok(protect_internal_topics(&image, catalog, action)?)
}

impl From<Denial> for Failure {
    fn from(denial: Denial) -> Failure {
        match denial {
            Denial::MissingPermission(missing) => missing.into(),
            Denial::TopicName(missing) => Failure::from(missing).with_hint(
                "The statement would take the name of that topic from other users: choose another name. From feature \
                 level 6, a stream or table over an existing topic can have it for its owner alone.",
            ),
            Denial::Other(reason) => reason.into(),
        }
    }
}

fn session_expired() -> ScriptError {
    let message = "the session has expired, with its token or by connections.max.reauth.ms: send the statement again \
                   with valid credentials";
    Failure::new(ErrorKind::Denied, message).into()
}
