//! Decides who may do what, by the certificates of nodes and by tokens.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use http::HeaderValue;
use parking_lot::{Mutex, RwLock};
use seawall_host::net::{Client, PeerCertificate};
use seawall_host::time::{Instant, UnixMillis};
use seawall_replica::consensus::{IdStatus, NodeIds};
use tokio::sync::Notify;

use super::action::{Requirement, Rule};
use super::audit::AuditLog;
use super::grant::{Grant, Grants};
use super::identity::{NodeNames, is_agent};
use super::share::Shares;
use super::token::{Token, TokenHash};
use super::unknown::Unknown;
use crate::restore::show_time;

/// Log refusals at most this often, and count those in between.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Who a caller is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Identity {
    /// Anybody, because access is open: see [`Access::open`].
    Anybody,
    /// A node of the cluster, by the ids that its certificate names.
    Node(Vec<u64>),
    /// Who has this token.
    Token(TokenHash),
}

impl Identity {
    /// The client that it counts as, for a call from `address` that needs `need`. With open access, whoever makes a
    /// node's calls counts as a node.
    pub(super) fn client(&self, address: Option<IpAddr>, need: Option<Requirement>) -> Client {
        match self {
            Self::Node(_) => Client::Peer,
            Self::Token(hash) => Client::Key(hash.number()),
            Self::Anybody if need == Some(Requirement::Node) => Client::Peer,
            Self::Anybody => Client::at(address),
        }
    }
}

/// Who may do what with a node. The rights of tokens can change at any time.
#[derive(Debug)]
pub struct Access {
    /// `None` if access is open.
    guard: Option<Guard>,
    generation: AtomicU64,
    changed: Notify,
    last_logged: Mutex<LastLogged>,
    /// The resources that each client's calls hold.
    pub(super) shares: Arc<Shares>,
    pub(super) audit: AuditLog,
}

#[derive(Debug)]
struct Guard {
    nodes: NodeNames,
    known: RwLock<NodeIds>,
    grants: RwLock<Arc<Grants>>,
}

#[derive(Debug, Default)]
struct LastLogged {
    at: Option<Instant>,
    suppressed: u64,
}

impl Access {
    /// Open access: everybody may do everything. For machines and networks that nobody else uses.
    pub fn open() -> Arc<Self> {
        Self::new(None)
    }

    /// Admits nodes of `cluster` by their certificates, and others by `grants`.
    pub fn guarded(cluster: &str, grants: Grants) -> Arc<Self> {
        Self::new(Some(Guard {
            nodes: NodeNames::new(cluster),
            known: RwLock::default(),
            grants: RwLock::new(Arc::new(grants)),
        }))
    }

    fn new(guard: Option<Guard>) -> Arc<Self> {
        Arc::new(Self {
            guard,
            generation: AtomicU64::new(0),
            changed: Notify::new(),
            last_logged: Mutex::default(),
            shares: Arc::default(),
            audit: AuditLog::default(),
        })
    }

    /// Replaces the rights of tokens, also for calls in progress. Returns whether anything changed; with open access,
    /// nothing does.
    pub fn replace(&self, grants: Grants) -> bool {
        let Some(guard) = &self.guard else { return false };
        {
            let mut current = guard.grants.write();
            if **current == grants {
                return false;
            }
            *current = Arc::new(grants);
        }
        self.bump();
        true
    }

    /// Sets the ids of the cluster's nodes. The calls of a removed node end immediately.
    pub fn know_nodes(&self, ids: NodeIds) {
        let Some(guard) = &self.guard else { return };
        {
            let mut known = guard.known.write();
            if *known == ids {
                return;
            }
            *known = ids;
        }
        self.bump();
    }

    /// Whether callers have to identify themselves.
    pub fn is_guarded(&self) -> bool {
        self.guard.is_some()
    }

    fn bump(&self) {
        self.generation.fetch_add(1, Ordering::Release);
        self.changed.notify_waiters();
    }

    /// Grows whenever somebody's rights change.
    pub(super) fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    /// Completes when somebody's rights have changed since `generation`.
    pub(super) async fn changed_since(&self, generation: u64) {
        loop {
            let mut changed = std::pin::pin!(self.changed.notified());
            changed.as_mut().enable();
            if self.generation() != generation {
                return;
            }
            changed.await;
        }
    }

    /// The current rights of a token that is presented with this certificate.
    pub(super) fn grant(&self, hash: &TokenHash, certificate: Option<&PeerCertificate>) -> Result<Arc<Grant>, Unknown> {
        let guard = self.guard.as_ref().ok_or(Unknown::NotListed)?;
        let grants = Arc::clone(&guard.grants.read());
        let grant = grants.find(hash).ok_or(Unknown::NotListed)?;
        if let Some(expires) = grant.expires.filter(|expires| *expires <= UnixMillis::now()) {
            return Err(Unknown::Expired { name: grant.name.clone(), at: show_time(expires) });
        }
        let is_shown = |name: &String| certificate.is_some_and(|shown| shown.uris.contains(name));
        if grant.certificate.as_ref().is_some_and(|name| !is_shown(name)) {
            return Err(Unknown::OtherCertificate(grant.name.clone()));
        }
        Ok(grant)
    }

    /// The name of a token, whatever it allows.
    pub(super) fn name_of(&self, hash: &TokenHash) -> Option<String> {
        let grant = self.guard.as_ref()?.grants.read().find(hash)?;
        Some(grant.name.clone())
    }

    /// Whether the node with one of these ids is a member of the cluster. If not, it may become one.
    ///
    /// # Errors
    /// [`Unknown::Removed`].
    pub(super) fn is_member(&self, ids: &[u64]) -> Result<bool, Unknown> {
        let Some(guard) = &self.guard else { return Ok(true) };
        let known = guard.known.read();
        let statuses = || ids.iter().map(|id| (*id, known.status(*id)));
        if statuses().any(|(_, status)| status == IdStatus::Member) {
            return Ok(true);
        }
        let removed = statuses().find_map(|(id, status)| match status {
            IdStatus::Removed(notice) => Some(Unknown::Removed { id, notice }),
            IdStatus::Member | IdStatus::Unknown => None,
        });
        removed.map_or(Ok(false), Err)
    }

    /// Checks whether a node with one of these ids may make a call. A removed node may only make the calls that
    /// newcomers may make. Those stay open because this node may be behind: the id may have been given to a new node,
    /// which may even lead by now, and without its calls this node would never learn of that. Consensus itself refuses
    /// removed nodes, by their random ids.
    ///
    /// # Errors
    /// [`Unknown::Removed`].
    pub(super) fn check_removed(&self, ids: &[u64], rule: Option<&Rule>) -> Result<(), Unknown> {
        if rule.is_some_and(|rule| rule.newcomers) { Ok(()) } else { self.is_member(ids).map(drop) }
    }

    /// Identifies a caller by its certificate and token.
    pub(super) fn identify(
        &self,
        certificate: Option<&PeerCertificate>,
        authorization: Option<&HeaderValue>,
    ) -> Result<Identity, Unknown> {
        let Some(guard) = &self.guard else { return Ok(Identity::Anybody) };
        let names = certificate.map_or(&[][..], |certificate| certificate.uris.as_slice());
        let ids: Vec<u64> = names.iter().filter_map(|uri| guard.nodes.id(uri)).collect();
        if !ids.is_empty() {
            return Ok(Identity::Node(ids));
        }
        let shown = authorization.ok_or(Unknown::NoToken)?;
        let token = shown.to_str().ok().and_then(|text| text.strip_prefix("Bearer "));
        let token: Token = token.and_then(|text| text.parse().ok()).ok_or(Unknown::NoSuchForm)?;
        let hash = token.hash();
        self.grant(&hash, certificate)?;
        Ok(Identity::Token(hash))
    }

    /// Checks whether the holder of this certificate may read metrics. They contain the names of all databases, but an
    /// agent may only know its own.
    ///
    /// # Errors
    /// The reason, for people.
    pub fn check_metrics(&self, certificate: Option<&PeerCertificate>) -> Result<(), String> {
        let names = certificate.map_or(&[][..], |certificate| certificate.uris.as_slice());
        if names.iter().any(|uri| is_agent(uri)) {
            return Err("agents may not read metrics".to_owned());
        }
        let Some(guard) = &self.guard else { return Ok(()) };
        let ids: Vec<u64> = names.iter().filter_map(|uri| guard.nodes.id(uri)).collect();
        self.is_member(&ids).map(|_| ()).map_err(|unknown| unknown.to_string())
    }

    /// Logs a refusal, unless one was logged recently.
    pub(super) fn tell(&self, from: Option<IpAddr>, path: &str, cause: &str) {
        let mut last_logged = self.last_logged.lock();
        if last_logged.at.is_some_and(|at| at.elapsed() < LOG_INTERVAL) {
            last_logged.suppressed += 1;
            return;
        }
        let suppressed = std::mem::take(&mut last_logged.suppressed);
        last_logged.at = Some(Instant::now());
        drop(last_logged);
        tracing::warn!(from = from.map(tracing::field::display), path, cause, suppressed, "a call was refused");
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use bytes::Bytes;
    use tonic::Code;

    use super::super::action::{Action, rule_of};
    use super::super::grant::{StoredToken, TokenConfig};
    use super::super::identity::{Role, uri};
    use super::*;

    async fn grants(tokens: &[(&str, &Token)]) -> Grants {
        let config = |(name, token): &(&str, &Token)| TokenConfig {
            name: (*name).to_owned(),
            token: StoredToken::Hash(token.hash()),
            databases: vec!["app".parse().unwrap()],
            actions: BTreeSet::from([Action::Write]),
            expires: None,
            certificate: None,
        };
        Grants::read(&tokens.iter().map(config).collect::<Vec<_>>()).await.unwrap()
    }

    fn bearer(token: &Token) -> HeaderValue {
        HeaderValue::from_str(&format!("Bearer {}", token.reveal())).unwrap()
    }

    fn certificate(uri: &str) -> PeerCertificate {
        PeerCertificate { uris: vec![uri.to_owned()] }
    }

    #[tokio::test]
    async fn nodes_are_known_by_certificates_and_others_by_tokens() {
        seawall_host::real::install();
        let (known, other) = (Token::generate(), Token::generate());
        let access = Access::guarded("prod", grants(&[("a", &known)]).await);
        let node = certificate("seawall://prod/node/1");
        assert_eq!(access.identify(Some(&node), None), Ok(Identity::Node(vec![1])));
        assert_eq!(access.identify(None, Some(&bearer(&known))), Ok(Identity::Token(known.hash())));
        for stranger in
            [None, Some(certificate("seawall://test/node/1")), Some(certificate("seawall://prod/agent/app"))]
        {
            let stranger = stranger.as_ref();
            assert_eq!(access.identify(stranger, None), Err(Unknown::NoToken));
            assert_eq!(access.identify(stranger, Some(&bearer(&other))), Err(Unknown::NotListed));
            for text in ["", "Bearer ", "Bearer x", known.reveal(), "Basic YTpi", "bearer x"] {
                let shown = HeaderValue::from_str(text).unwrap();
                assert_eq!(access.identify(stranger, Some(&shown)), Err(Unknown::NoSuchForm), "{text}");
            }
            let binary = HeaderValue::from_bytes(b"Bearer \xff\xfe").unwrap();
            assert_eq!(access.identify(stranger, Some(&binary)), Err(Unknown::NoSuchForm));
        }
    }

    #[tokio::test]
    async fn without_tokens_only_nodes_are_known() {
        let access = Access::guarded("prod", Grants::default());
        assert_eq!(access.identify(None, None), Err(Unknown::NoToken));
        assert_eq!(access.identify(Some(&PeerCertificate::default()), None), Err(Unknown::NoToken));
    }

    #[tokio::test]
    async fn changes_of_tokens_are_told_and_what_stays_is_no_change() {
        seawall_host::real::install();
        let (a, b) = (Token::generate(), Token::generate());
        let access = Access::guarded("prod", grants(&[("a", &a)]).await);
        let before = access.generation();
        assert!(!access.replace(grants(&[("a", &a)]).await));
        assert!(futures::FutureExt::now_or_never(access.changed_since(before)).is_none());
        assert!(access.replace(grants(&[("b", &b)]).await));
        access.changed_since(before).await;
        assert_eq!(access.grant(&a.hash(), None), Err(Unknown::NotListed));
        assert!(access.grant(&b.hash(), None).is_ok());
        assert!(!Access::open().replace(Grants::default()));
    }

    fn ids(members: &[u64], removed: &[u64]) -> NodeIds {
        let removed = removed.iter().map(|id| (*id, Bytes::from(format!("notice {id}"))));
        NodeIds::new(members.iter().copied().collect(), removed.collect())
    }

    #[tokio::test]
    async fn the_certificate_of_a_removed_node_is_refused_until_its_id_is_a_members_again() {
        let access = Access::guarded("prod", Grants::default());
        let shown = |id: u64| certificate(&uri("prod", Role::Node, &id.to_string()));
        let known = |id: u64| {
            let identity = access.identify(Some(&shown(id)), None)?;
            access.check_removed(&[id], None).map(|()| identity)
        };
        assert_eq!(known(3), Ok(Identity::Node(vec![3])), "nobody is a member of nothing");
        access.know_nodes(ids(&[1, 2], &[3]));
        let refused = known(3).unwrap_err();
        assert!(refused.to_string().contains("node 3 was removed from the cluster"), "{refused}");
        assert_eq!(access.check_metrics(Some(&shown(3))), Err(refused.to_string()));
        assert!(access.check_metrics(Some(&shown(1))).is_ok() && access.check_metrics(None).is_ok());
        assert!(access.check_metrics(Some(&certificate("seawall://prod/agent/a"))).is_err());
        assert_eq!((refused.status().code(), refused.status().details()), (Code::PermissionDenied, &b"notice 3"[..]));
        let for_newcomers = rule_of("/seawall.v1.Peer/Append").unwrap();
        assert!(access.check_removed(&[3], Some(for_newcomers)).is_ok(), "it may lead again by now");
        assert!(access.check_removed(&[3], rule_of("/seawall.v1.Peer/ReadBlob")).is_err());
        assert_eq!(access.is_member(&[1]), Ok(true));
        assert_eq!(access.is_member(&[4]), Ok(false), "it may be about to join");
        assert_eq!(access.is_member(&[3, 1]), Ok(true), "one certificate for several nodes");
        access.know_nodes(ids(&[1, 2, 3], &[]));
        assert_eq!(access.is_member(&[3]), Ok(true));
    }

    #[tokio::test]
    async fn a_token_ends_when_it_says_and_goes_with_its_certificate_alone() {
        seawall_host::real::install();
        let (ended, bound) = (Token::generate(), Token::generate());
        let config = |name: &str, token: &Token| TokenConfig {
            name: name.to_owned(),
            token: StoredToken::Hash(token.hash()),
            databases: vec!["app".parse().unwrap()],
            actions: BTreeSet::from([Action::Write]),
            expires: None,
            certificate: None,
        };
        let app = uri("prod", Role::Agent, "app");
        let configs = [
            TokenConfig { expires: Some(UnixMillis(1_000)), ..config("ended", &ended) },
            TokenConfig { certificate: Some(app.clone()), ..config("bound", &bound) },
        ];
        let access = Access::guarded("prod", Grants::read(&configs).await.unwrap());
        let refused = access.identify(Some(&certificate(&app)), Some(&bearer(&ended))).unwrap_err();
        assert!(refused.to_string().contains("`ended` expired at 1970-01-01T00:00:01"), "{refused}");
        let shown = Some(bearer(&bound));
        assert!(access.identify(Some(&certificate(&app)), shown.as_ref()).is_ok());
        for other in [None, Some(certificate("seawall://prod/agent/other"))] {
            let refused = access.identify(other.as_ref(), shown.as_ref());
            assert_eq!(refused, Err(Unknown::OtherCertificate("bound".to_owned())));
        }
    }

    #[tokio::test]
    async fn one_token_under_two_names_is_refused() {
        seawall_host::real::install();
        let token = Token::generate();
        let config = |name: &str| TokenConfig {
            name: name.to_owned(),
            token: StoredToken::Hash(token.hash()),
            databases: Vec::new(),
            actions: BTreeSet::new(),
            expires: None,
            certificate: None,
        };
        let refused = Grants::read(&[config("a"), config("b")]).await.unwrap_err();
        assert!(refused.to_string().contains("`a` and `b` are the same token"), "{refused}");
    }
}
