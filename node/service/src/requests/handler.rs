//! The traits that operations implement: [`Handler`], or [`OpensStream`] if the response is not
//! JSON. The implementation stands beside the service that does the work.
//!
//! Both get a [`CallContext`], which exists only after the caller's rights were checked. So the
//! servers for HTTP and PostgreSQL's protocol cannot skip this check.

use std::sync::Arc;

use futures::future::BoxFuture;
use serde::de::DeserializeOwned;
use types::ids::NodeId;
use types::schema::User;
use types::{Error, ErrorCode, Result};
use utoipa::ToSchema;
use utoipa::openapi::{RefOr, Schema};

use crate::auth::access::Accounts;
use crate::requests::call::{Call, CallFailure, Reply};
use crate::requests::operation::{Operation, ServedBy};

/// An operation: its description, the types of its request and response, and the code that runs it.
///
/// Every handler is listed in [`crate::requests::operations::ALL`].
pub trait Handler {
    /// Description of the operation.
    const OPERATION: &'static Operation;
    /// The service that runs the operation.
    type Service;
    /// Type of the request.
    type Request: Request;
    /// Type of the response, which is sent as JSON.
    type Reply;

    /// Returns the topics that a request names. The operation runs only if the caller may consume
    /// from all of them.
    ///
    /// # Errors
    /// INVALID_INPUT if the request is not valid.
    fn topics(_: &Self::Request) -> Result<Vec<&str>> {
        Ok(Vec::new())
    }

    /// Runs the operation.
    ///
    /// # Errors
    /// [`CallFailure::NotLeader`] if only the leader can run it. Nothing has been changed then.
    fn run(
        service: &Self::Service,
        request: Self::Request,
        context: CallContext<'_>,
    ) -> impl Future<Output = HandlerResult<Self::Reply>> + Send;
}

/// A request whose response is a stream. [`crate::requests::dispatch::Dispatcher::open`] serves it.
pub trait OpensStream: Sized + Send + 'static {
    /// Description of the operation.
    const OPERATION: &'static Operation;
    /// The service that opens the stream.
    type Service;
    /// The open stream.
    type Stream;

    /// Returns the topics that the request names. The stream opens only if the caller may consume
    /// from all of them.
    fn topics(&self) -> Vec<&str> {
        Vec::new()
    }

    /// Opens the stream.
    fn open(
        self,
        service: &Self::Service,
        context: CallContext<'_>,
    ) -> impl Future<Output = Result<Self::Stream>> + Send;
}

/// Result of an operation whose response is a `T`.
pub type HandlerResult<T> = std::result::Result<Reply<T>, CallFailure>;

/// A call whose caller has the rights for the operation. Also contains what operations need to run.
#[derive(Clone)]
pub struct CallContext<'a> {
    /// The call.
    pub call: &'a Call,
    /// Serves calls that the operation makes itself.
    pub calls: &'a dyn Calls,
    /// The caller's account, if [`Operation::access`] requires a role.
    account: Option<Arc<User>>,
    accounts: &'a Accounts,
}

impl<'a> CallContext<'a> {
    /// Checks that the caller has the rights that [`Operation::access`] requires, and returns the
    /// context.
    ///
    /// # Errors
    /// Those of [`Accounts::check`].
    pub async fn check(
        call: &'a Call,
        accounts: &'a Accounts,
        calls: &'a dyn Calls,
    ) -> Result<CallContext<'a>> {
        let account = accounts.check(call).await?;
        Ok(CallContext {
            call,
            calls,
            account,
            accounts,
        })
    }

    /// Checks that the caller may consume from all of these topics.
    ///
    /// # Errors
    /// Those of [`Accounts::consumer`].
    pub async fn check_topics(&self, topics: Vec<&str>) -> Result<()> {
        // Only the operations of groups need the leader.
        let in_group = matches!(self.call.operation.served_by, ServedBy::Leader);
        for topic in topics {
            let (caller, deadline) = (self.call.caller()?, self.call.deadline.at());
            let account = self
                .accounts
                .consumer(caller, Some(topic), in_group, deadline);
            account.await?;
        }
        Ok(())
    }

    /// Returns the caller's account, or INTERNAL_ERROR if the operation requires no role.
    pub fn account(&self) -> Result<&User> {
        let missing = || Error::new(ErrorCode::InternalError, "the account was not looked up");
        self.account.as_deref().ok_or_else(missing)
    }
}

/// Serves calls that an operation makes itself.
pub trait Calls: Send + Sync {
    /// Serves a call on this node or at the leader, as its operation requires.
    fn serve(&self, call: Call) -> BoxFuture<'_, Result<Reply>>;

    /// Forwards a call to a certain member. Returns NOT_FOUND if there is no such member.
    fn serve_at<'a>(&'a self, node_id: NodeId, call: &'a Call) -> BoxFuture<'a, Result<Reply>>;

    /// Returns a handle for tasks that outlive the call.
    fn detached(&self) -> Arc<dyn Calls>;
}

/// A request that can be read from the body of a call.
pub trait Request: Sized + Send + 'static {
    /// Reads the request. Returns INVALID_INPUT if it is malformed.
    fn read(call: &Call) -> Result<Self>;
}

/// A request that clients can send. Only nodes send the other requests.
pub trait ClientRequest: Request {
    /// Returns the schemas of the body, or none if the request has no body.
    fn schemas() -> Schemas {
        Schemas::new()
    }
}

/// Schemas of a type and of the types that it contains, by name. The type itself comes first.
pub type Schemas = Vec<(String, RefOr<Schema>)>;

/// Returns the schemas of `T`.
pub fn schemas<T: ToSchema>() -> Schemas {
    let mut schemas = vec![(T::name().into_owned(), T::schema())];
    T::schemas(&mut schemas);
    schemas
}

/// A request in the form of a JSON object.
pub struct Json<T>(pub T);

impl<T: DeserializeOwned + Send + 'static> Request for Json<T> {
    fn read(call: &Call) -> Result<Json<T>> {
        call.json().map(Json)
    }
}

impl<T: DeserializeOwned + Send + ToSchema + 'static> ClientRequest for Json<T> {
    fn schemas() -> Schemas {
        schemas::<T>()
    }
}

/// A request without parameters. The body is ignored.
pub struct NoBody;

impl ClientRequest for NoBody {}

impl Request for NoBody {
    fn read(_: &Call) -> Result<NoBody> {
        Ok(NoBody)
    }
}
