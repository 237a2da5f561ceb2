//! Who makes a call, for the services that answer it.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::select;
use parking_lot::Mutex;
use seawall_host::net::{Client, Connection};
use seawall_host::probe::mutant;
use seawall_host::time::{self, UnixMillis};
use seawall_proto::database_name::DatabaseName;
use tonic::{Request, Status};

use super::access::{Access, Identity};
use super::action::{Action, Requirement, Rule, Scope};
use super::audit::{Actor, AuditEvent};
use super::grant::Grant;
use super::token::TokenHash;
use super::unknown::Unknown;

/// Check again after this time whether a token has expired, because wall clocks get adjusted.
const LOOK_AGAIN: Duration = Duration::from_mins(1);

/// Who makes a call. Clones belong to the same call.
#[derive(Clone, Debug)]
pub struct Caller(Arc<Call>);

#[derive(Debug)]
struct Call {
    access: Arc<Access>,
    identity: Identity,
    connection: Option<Connection>,
    rule: &'static Rule,
    /// The databases that the service has checked, and that the caller may use.
    databases: Mutex<BTreeSet<DatabaseName>>,
    has_asked: AtomicBool,
}

impl Caller {
    /// Admits a caller with this `identity`, if it may make a call of this `rule` at all.
    pub(super) fn admit(
        access: &Arc<Access>,
        identity: Identity,
        connection: Option<Connection>,
        rule: &'static Rule,
    ) -> Result<Self, Status> {
        let caller = Self(Arc::new(Call {
            access: Arc::clone(access),
            identity,
            connection,
            rule,
            databases: Mutex::default(),
            has_asked: AtomicBool::new(false),
        }));
        match caller.may_call() {
            Ok(()) => Ok(caller),
            Err(status) => {
                caller.audit_refusal(None, status.message());
                Err(status)
            }
        }
    }

    /// The caller of this request.
    ///
    /// # Errors
    /// Nothing identified the caller before the request got here.
    pub fn of<T>(request: &Request<T>) -> Result<Self, Status> {
        let caller = request.extensions().get::<Self>().cloned();
        caller.ok_or_else(|| Status::internal("the caller was not identified"))
    }

    /// Checks whether the caller may make this call for `database`. Services must do this before they reveal anything
    /// about it.
    ///
    /// # Errors
    /// `PermissionDenied`, with the same message whether or not the database exists.
    pub fn check(&self, database: &DatabaseName) -> Result<(), Status> {
        // Under the lock, so that a change of rights is never missed between the check and the insertion.
        let mut databases = self.0.databases.lock();
        if let Err(status) = self.may_use(database) {
            self.audit_refusal(Some(database), status.message());
            return Err(status);
        }
        databases.insert(database.clone());
        self.0.has_asked.store(true, Ordering::Release);
        Ok(())
    }

    /// Whether the caller may make this call for `database`. This does not count as the service's check.
    pub fn is_for(&self, database: &DatabaseName) -> bool {
        self.may_use(database).is_ok()
    }

    /// Whether the caller may administer the cluster, whatever this call needs.
    pub fn may_administer(&self) -> bool {
        match &self.0.identity {
            Identity::Anybody | Identity::Node(_) => true,
            Identity::Token(hash) => self.granted(hash).is_ok_and(|grant| grant.allows(Action::Admin)),
        }
    }

    /// Records that the request names no valid database, so the response reveals none.
    pub fn names_none(&self) {
        self.0.has_asked.store(true, Ordering::Release);
    }

    /// Reduces a list to what the caller may see. `name` returns the database of an item.
    pub fn retain<T>(&self, databases: &mut Vec<T>, name: impl Fn(&T) -> &str) {
        self.0.has_asked.store(true, Ordering::Release);
        databases.retain(|it| name(it).parse().is_ok_and(|name| self.may_use(&name).is_ok()));
    }

    /// Records in the audit log that the caller did `event`, to `database` if it was about one. `details` say more, and
    /// must not contain secrets.
    pub fn audit(&self, event: &'static str, database: Option<&DatabaseName>, details: &str) {
        let database = database.map(ToString::to_string);
        self.0.access.audit.done(&self.actor(), AuditEvent { event, database: database.as_deref(), details });
    }

    /// Like [`Self::audit`], for something that takes many calls: one line in ten minutes while `details` stay the
    /// same.
    pub fn audit_once(&self, event: &'static str, database: Option<&DatabaseName>, details: &str) {
        let database = database.map(ToString::to_string);
        let audit_event = AuditEvent { event, database: database.as_deref(), details };
        self.0.access.audit.done_in_parts(self.client(), &self.actor(), audit_event);
    }

    /// Records a refusal in the audit log, if the call belongs there. Repetitions are only counted.
    pub fn audit_refusal(&self, database: Option<&DatabaseName>, cause: &str) {
        let Some(event) = self.0.rule.event else { return };
        let database = database.map(ToString::to_string);
        let audit_event = AuditEvent { event, database: database.as_deref(), details: cause };
        self.0.access.audit.refused(self.client(), &self.actor(), audit_event);
    }

    /// Who the caller is, when something is shared out between callers.
    pub(crate) fn client(&self) -> Client {
        self.0.identity.client(self.0.connection.as_ref().and_then(Connection::address), None)
    }

    fn actor(&self) -> Actor {
        let token = match &self.0.identity {
            Identity::Token(hash) => self.0.access.name_of(hash),
            Identity::Anybody | Identity::Node(_) => None,
        };
        Actor { token, ..Actor::at(self.0.connection.as_ref()) }
    }

    /// Whether the service has made the check that this call needs.
    pub(super) fn has_asked(&self) -> bool {
        self.0.rule.about == Scope::Nothing || self.0.has_asked.load(Ordering::Acquire)
    }

    /// Whether this caller can lose its rights during the call.
    pub(super) fn is_revocable(&self) -> bool {
        match self.0.identity {
            Identity::Anybody => false,
            Identity::Node(_) => true,
            Identity::Token(_) => !mutant("streams-outlive-their-token"),
        }
    }

    /// Completes with the reason when the caller loses the right to what it does.
    pub(super) async fn revoked(&self) -> Status {
        loop {
            let generation = self.0.access.generation();
            if let Err(status) = self.may_go_on() {
                return status;
            }
            let changed = pin!(self.0.access.changed_since(generation));
            match self.time_left() {
                Some(left) => _ = select(changed, pin!(time::sleep(left.min(LOOK_AGAIN)))).await,
                None => changed.await,
            }
        }
    }

    /// How long the caller's token is still valid, if it expires.
    fn time_left(&self) -> Option<Duration> {
        let Identity::Token(hash) = &self.0.identity else { return None };
        let expires = self.granted(hash).ok()?.expires?;
        // At least 1 ms: the token stays valid until the clock says otherwise.
        Some(Duration::from_millis(u64::try_from(expires.0 - UnixMillis::now().0).unwrap_or_default().max(1)))
    }

    fn granted(&self, hash: &TokenHash) -> Result<Arc<Grant>, Status> {
        let certificate = self.0.connection.as_ref().and_then(Connection::certificate);
        self.0.access.grant(hash, certificate).map_err(|unknown| match unknown {
            Unknown::NotListed => Status::unauthenticated("the token was revoked"),
            unknown => unknown.status(),
        })
    }

    /// Whether the node with one of these ids is a member of the cluster.
    fn is_member(&self, ids: &[u64]) -> Result<bool, Status> {
        self.0.access.is_member(ids).map_err(|unknown| unknown.status())
    }

    fn may_go_on(&self) -> Result<(), Status> {
        self.may_call()?;
        let databases = self.0.databases.lock();
        databases.iter().try_for_each(|database| self.may_use(database))
    }

    fn may_call(&self) -> Result<(), Status> {
        let need = self.0.rule.need;
        match (&self.0.identity, need) {
            (_, Requirement::Elsewhere) => Err(Status::unimplemented("nodes do not answer this")),
            (Identity::Anybody, _) => Ok(()),
            (Identity::Node(ids), need) => {
                // See [`Access::check_removed`].
                if self.0.rule.newcomers || self.is_member(ids)? || need == Requirement::Token {
                    return Ok(());
                }
                Err(no_member(ids))
            }
            (Identity::Token(_), Requirement::Node) => {
                let cause = "only nodes of the cluster may do this, and this certificate is not a node's";
                Err(Status::permission_denied(cause))
            }
            (Identity::Token(hash), need) => {
                let grant = self.granted(hash)?;
                match need {
                    Requirement::Action(action) if !grant.allows(action) => {
                        let (name, actions) = (&grant.name, grant.actions());
                        let cause = format!("the token `{name}` is not for {action}; its actions are {actions}");
                        Err(Status::permission_denied(cause))
                    }
                    _ => Ok(()),
                }
            }
        }
    }

    fn may_use(&self, database: &DatabaseName) -> Result<(), Status> {
        match &self.0.identity {
            Identity::Anybody => Ok(()),
            Identity::Node(ids) if self.is_member(ids)? => Ok(()),
            Identity::Node(ids) => Err(no_member(ids)),
            Identity::Token(hash) => {
                let grant = self.granted(hash)?;
                if grant.is_for(database) || mutant("token-for-any-database") {
                    return Ok(());
                }
                let cause = format!("the token `{}` is not for the database `{database}`", grant.name);
                Err(Status::permission_denied(cause))
            }
        }
    }
}

fn no_member(ids: &[u64]) -> Status {
    let id = ids.first().copied().unwrap_or_default();
    Status::permission_denied(format!(
        "node {id} is not a member of the cluster: add it (`seawall cluster add-node {id} ADDRESS`)"
    ))
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use seawall_replica::consensus::NodeIds;
    use tonic::Code;

    use super::super::action::{RULES, rule_of};
    use super::super::grant::{Grants, StoredToken, TokenConfig};
    use super::super::token::{Token, TokenHash};
    use super::*;

    async fn grants(hash: TokenHash, patterns: &[&str], actions: &[Action]) -> Grants {
        let config = TokenConfig {
            name: "it".to_owned(),
            token: StoredToken::Hash(hash),
            databases: patterns.iter().map(|pattern| pattern.parse().unwrap()).collect(),
            actions: actions.iter().copied().collect(),
            expires: None,
            certificate: None,
        };
        Grants::read(&[config]).await.unwrap()
    }

    async fn access(patterns: &[&str], actions: &[Action]) -> (Arc<Access>, TokenHash) {
        seawall_host::real::install();
        let hash = Token::generate().hash();
        (Access::guarded("prod", grants(hash, patterns, actions).await), hash)
    }

    fn name(text: &str) -> DatabaseName {
        text.parse().unwrap()
    }

    #[tokio::test]
    async fn a_token_allows_its_actions_and_nothing_of_nodes() {
        for (actions, code) in [(&[Action::Write][..], None), (&[Action::Restore][..], Some(Code::PermissionDenied))] {
            let (access, hash) = access(&["app"], actions).await;
            for rule in RULES {
                let admitted = Caller::admit(&access, Identity::Token(hash), None, rule);
                let found = admitted.err().map(|status| status.code());
                let expected = match rule.need {
                    Requirement::Action(Action::Write) => code,
                    Requirement::Action(action) => (!actions.contains(&action)).then_some(Code::PermissionDenied),
                    Requirement::Token => None,
                    Requirement::Node => Some(Code::PermissionDenied),
                    Requirement::Elsewhere => Some(Code::Unimplemented),
                };
                assert_eq!(found, expected, "{} {actions:?}", rule.path);
            }
        }
    }

    #[tokio::test]
    async fn a_token_is_for_the_databases_that_its_patterns_match() {
        let (access, hash) = access(&["app", "tenants/*"], &[Action::Write]).await;
        let rule = rule_of("/seawall.v1.Ingest/Claim").unwrap();
        let caller = Caller::admit(&access, Identity::Token(hash), None, rule).unwrap();
        assert!(!caller.has_asked());
        assert!(caller.check(&name("tenants/acme")).is_ok() && caller.has_asked());
        let denied = caller.check(&name("other")).unwrap_err();
        assert_eq!(denied.code(), Code::PermissionDenied);
        let mut list = vec!["app", "other", "tenants/a/b", "tenants/a"];
        caller.retain(&mut list, |name| name);
        assert_eq!(list, ["app", "tenants/a"]);
        let node = Caller::admit(&access, Identity::Node(vec![1]), None, rule).unwrap();
        assert!(node.check(&name("other")).is_ok());
    }

    #[tokio::test]
    async fn a_call_under_way_ends_when_its_token_does_not_allow_it_any_more() {
        let write = &[Action::Write][..];
        for (patterns, actions) in [(&["app"][..], &[Action::Restore][..]), (&["other"], write), (&[], write)] {
            let (access, hash) = access(&["app"], write).await;
            let rule = rule_of("/seawall.v1.Ingest/Append").unwrap();
            let caller = Caller::admit(&access, Identity::Token(hash), None, rule).unwrap();
            caller.check(&name("app")).unwrap();
            assert!(caller.revoked().now_or_never().is_none());
            access.replace(grants(hash, &["*"], write).await);
            assert!(caller.revoked().now_or_never().is_none(), "it allows more than before");
            access.replace(grants(hash, patterns, actions).await);
            let status = caller.revoked().await;
            assert_eq!(status.code(), Code::PermissionDenied, "{patterns:?} {actions:?}");
            access.replace(Grants::default());
            assert_eq!(caller.revoked().await.code(), Code::Unauthenticated);
        }
    }

    #[tokio::test]
    async fn a_call_under_way_ends_with_its_token_or_when_its_node_is_removed() {
        let (access, hash) = access(&["app"], &[Action::Write]).await;
        let soon = UnixMillis(UnixMillis::now().0 + 100);
        let config = TokenConfig {
            name: "short".to_owned(),
            token: StoredToken::Hash(hash),
            databases: vec!["app".parse().unwrap()],
            actions: [Action::Write].into(),
            expires: Some(soon),
            certificate: None,
        };
        access.replace(Grants::read(&[config]).await.unwrap());
        let rule = rule_of("/seawall.v1.Ingest/Append").unwrap();
        let caller = Caller::admit(&access, Identity::Token(hash), None, rule).unwrap();
        let ended = caller.revoked().await;
        assert!(ended.message().contains("`short` expired"), "{ended}");
        assert!(UnixMillis::now() >= soon);

        let rule = rule_of("/seawall.v1.Peer/ReadBlob").unwrap();
        let node = Caller::admit(&access, Identity::Node(vec![3]), None, rule).unwrap();
        assert!(node.is_revocable() && node.revoked().now_or_never().is_none());
        access.know_nodes(NodeIds::new([1, 2].into(), [(3, "notice".into())].into()));
        assert_eq!(node.revoked().await.details(), b"notice");
        let append = rule_of("/seawall.v1.Peer/Append").unwrap();
        assert!(Caller::admit(&access, Identity::Node(vec![3]), None, append).is_ok(), "it may lead again by now");
    }

    #[tokio::test]
    async fn a_node_that_is_no_member_yet_can_join_and_reads_nothing() {
        let (access, _) = access(&[], &[]).await;
        access.know_nodes(NodeIds::new([1, 2, 3].into(), [].into()));
        for rule in RULES.iter().filter(|rule| rule.need != Requirement::Elsewhere) {
            let admitted = Caller::admit(&access, Identity::Node(vec![4]), None, rule);
            assert_eq!(admitted.is_ok(), rule.newcomers || rule.need == Requirement::Token, "{}", rule.path);
            assert!(admitted.is_err() || admitted.unwrap().check(&name("app")).is_err(), "{}", rule.path);
        }
        assert!(!rule_of("/seawall.v1.Peer/ReadBlob").unwrap().newcomers);
    }
}
