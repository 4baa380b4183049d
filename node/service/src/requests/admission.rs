//! Admits the requests of all protocols to the services: it waits until the node can serve them,
//! finds their user, and gives them a slot. The node listens before it belongs to a cluster and has
//! recovered its state, so early requests wait here.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use tokio::sync::watch;
use types::schema::Role;
use types::{Error, ErrorCode, Result};

use crate::auth::Login;
use crate::auth::tokens::{FileAddress, TokenType};
use crate::capacity::reserve::{self, Roles};
use crate::capacity::slots::{Slot, Slots};
use crate::cluster::readiness::Readiness;
use crate::cluster::{ClusterHealth, Doctor, ReportStatus};
use crate::requests::call::Caller;
use crate::requests::dispatch::Dispatcher;
use crate::requests::handler::Handler;
use crate::requests::operation::{Access, Operation};
use crate::sql::inject::ClusterFacts;

/// The reason why a node without services serves no request.
pub const STARTING: &str = "this node is starting";

/// Everything that serves requests after the node has joined a cluster.
pub struct Edge {
    /// Serves calls.
    pub dispatcher: Dispatcher,
    /// Tells whether the node is ready.
    pub readiness: Readiness,
    /// Knows the URLs of the members.
    pub facts: Arc<ClusterFacts>,
    /// Id of this node.
    pub node_id: u64,
}

/// Admits requests to a node.
pub struct Admission {
    node: watch::Sender<Option<Arc<Edge>>>,
    roles: Roles,
    slots: Slots,
}

/// The proof of a request's user.
#[derive(Clone, Copy)]
pub enum Credential<'a> {
    /// A token or an API key.
    Bearer(&'a str),
    /// A ticket. Only streams may accept one.
    Ticket(&'a str),
    /// A ticket, and the file that the request downloads with it.
    FileTicket(&'a str, FileAddress),
}

/// A request that brings its own credential.
pub struct Arrival<'a> {
    /// The requested operation.
    pub operation: &'static Operation,
    /// The credential, or the reason why there is none. Not all operations need one.
    pub credential: Result<Credential<'a>>,
    /// The client's address.
    pub ip: IpAddr,
    /// True if the client accepts the state of this node, however old it is.
    pub is_local: bool,
    /// Time at which the client stops waiting.
    pub deadline: Instant,
}

/// A request that may be served.
pub struct Admitted {
    /// The node that serves it.
    pub node: Arc<Edge>,
    /// Its user, if the operation needs one.
    pub caller: Option<Caller>,
    /// Its slot. Hold it until the response is ready.
    pub slot: Slot,
}

impl Default for Admission {
    fn default() -> Admission {
        let (node, opened) = watch::channel(None::<Arc<Edge>>);
        let roles = Roles::new(move |user| {
            let node = opened.borrow().clone();
            node.map_or(Role::User, |node| node.dispatcher.accounts().role(user))
        });
        Admission {
            node,
            slots: Slots::new(&roles),
            roles,
        }
    }
}

impl Admission {
    /// Returns the limits on concurrent requests.
    pub fn slots(&self) -> &Slots {
        &self.slots
    }

    /// Returns the roles of users, for further limits with a reserve.
    pub fn roles(&self) -> &Roles {
        &self.roles
    }

    /// Starts admitting requests, including those that are waiting.
    pub fn open(&self, node: Edge) {
        self.node.send_replace(Some(Arc::new(node)));
    }

    /// Returns the node, or none while it is starting.
    pub fn node(&self) -> Option<Arc<Edge>> {
        self.node.borrow().clone()
    }

    /// Waits until the services have started. Returns CLUSTER_UNAVAILABLE at the deadline.
    pub async fn opened(&self, deadline: Instant) -> Result<Arc<Edge>> {
        if let Some(node) = self.node() {
            return Ok(node);
        }
        let mut node = self.node.subscribe();
        let opened = node.wait_for(Option::is_some);
        let opened = tokio::time::timeout_at(deadline.into(), opened).await;
        let node = opened.ok().and_then(Result::ok).and_then(|n| n.clone());
        node.ok_or_else(|| Error::new(ErrorCode::ClusterUnavailable, STARTING))
    }

    /// Authenticates and admits a request.
    ///
    /// # Errors
    /// CLUSTER_UNAVAILABLE at the deadline, OVERLOADED or RATE_LIMIT_EXCEEDED without a slot, and
    /// those of the credential.
    pub async fn admit(&self, arrival: Arrival<'_>) -> Result<Admitted> {
        let (operation, ip, deadline) = (arrival.operation, arrival.ip, arrival.deadline);
        let is_for_login = operation.access == Access::AnyLogin;
        let lacks_token = |error: &Error| error.code == ErrorCode::MissingAuthorization;
        let is_anonymous = operation.access == Access::Anyone
            || (is_for_login && arrival.credential.as_ref().is_err_and(lacks_token));
        let token = (!is_anonymous).then(|| {
            arrival.credential.map(|credential| match credential {
                Credential::Ticket(ticket) => (ticket, TokenType::Ticket),
                Credential::FileTicket(ticket, file) => (ticket, TokenType::File(file)),
                Credential::Bearer(token) if operation.access == Access::RefreshToken => {
                    (token, TokenType::Refresh)
                }
                Credential::Bearer(token) => (token, TokenType::Access),
            })
        });
        // Most tokens are checked at once, and need no slot for that.
        if let Some(token) = &token
            && !is_for_login
            && let Some(node) = self.node().filter(|node| node.readiness.is_recovered())
        {
            let (token, token_type) = token.clone()?;
            if let Some(caller) = node.dispatcher.auth().known_caller(token, token_type, ip) {
                return self.of_user(node, caller?);
            }
        }
        let slot = self.slots.of_address(ip)?;
        let node = self.opened(deadline).await?;
        // Health checks must not wait. Recovery needs a leader, and operators need the status most
        // when there is none.
        let is_for_status =
            [Login::OPERATION, ReportStatus::OPERATION, Doctor::OPERATION].contains(&operation);
        if operation != ClusterHealth::OPERATION && !(is_for_status && arrival.is_local) {
            node.readiness.recovered(deadline).await?;
        }
        let Some((token, token_type)) = token.transpose()? else {
            let caller = None;
            return Ok(Admitted { node, caller, slot });
        };
        let auth = node.dispatcher.auth();
        // Box these futures, because few requests get here.
        if is_for_login {
            // The token may have been revoked, so it must not take one of its user's slots.
            let caller = Some(Box::pin(auth.caller_of_logout(token, ip, deadline)).await?);
            return Ok(Admitted { node, caller, slot });
        }
        let caller = Box::pin(auth.caller(token, token_type, ip, deadline)).await?;
        self.of_user(node, caller)
    }

    fn of_user(&self, node: Arc<Edge>, caller: Caller) -> Result<Admitted> {
        reserve::check_connection(|| self.roles.of(&caller.user))?;
        Ok(Admitted {
            slot: self.slots.of_user(&caller.user)?,
            caller: Some(caller),
            node,
        })
    }

    /// Admits a request on a connection that has its user, or that is logging in if there is none.
    ///
    /// # Errors
    /// CLUSTER_UNAVAILABLE at the deadline, and OVERLOADED or RATE_LIMIT_EXCEEDED without a slot.
    pub async fn admit_in_session(
        &self,
        user: Option<&str>,
        ip: IpAddr,
        deadline: Instant,
    ) -> Result<(Arc<Edge>, Slot)> {
        let slot = match user {
            Some(user) => self.slots.of_user(user)?,
            None => self.slots.of_address(ip)?,
        };
        let node = self.opened(deadline).await?;
        node.readiness.recovered(deadline).await?;
        Ok((node, slot))
    }
}
