//! Keeps a part of each shared limit for the role `service` and higher, so that no number of users
//! can stop workers or administrators (`docs/adr/0055-reserves.md`).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

pub use sql::shares::limit_for;
use tokio::task::futures::TaskLocalFuture;
use types::schema::Role;
use types::{Error, ErrorCode, Result};

/// Finds the role of a name, as far as this node knows it. It grants no rights, because it does not
/// check credentials. Clones are cheap.
#[derive(Clone)]
pub struct Roles(Arc<dyn Fn(&str) -> Role + Send + Sync>);

impl Roles {
    /// Uses this function to find roles.
    pub fn new(find: impl Fn(&str) -> Role + Send + Sync + 'static) -> Roles {
        Roles(Arc::new(find))
    }

    /// Returns the role of a name.
    pub fn of(&self, user: &str) -> Role {
        (self.0)(user)
    }
}

tokio::task_local! {
    /// The connection whose request is being served, if it uses the reserve.
    static CONNECTION: Option<ReservedConnection>;
}

/// A connection that has one of the reserved file descriptors. Its user is unknown when it is
/// accepted, so the listener must close it soon unless it is [confirmed](Self::is_confirmed).
#[derive(Clone, Default)]
pub struct ReservedConnection(Arc<AtomicBool>);

impl ReservedConnection {
    /// Returns true if the role `service` or a higher one has used the connection.
    pub fn is_confirmed(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// Runs the work of a connection. `reserved` is none for an ordinary one.
pub fn on_connection<F: Future>(
    reserved: Option<ReservedConnection>,
    work: F,
) -> TaskLocalFuture<Option<ReservedConnection>, F> {
    CONNECTION.scope(reserved, work)
}

/// Checks that a role may use the connection of [`on_connection`].
///
/// # Errors
/// OVERLOADED for the role `user` on a reserved connection.
pub fn check_connection(role: impl FnOnce() -> Role) -> Result<()> {
    let Ok(Some(reserved)) = CONNECTION.try_with(Clone::clone) else {
        return Ok(());
    };
    if role() == Role::User {
        let message = "sorry, too many clients already: the remaining connections are reserved for \
                       the role service and higher; try again later or on another node";
        return Err(Error::new(ErrorCode::Overloaded, message));
    }
    reserved.0.store(true, Ordering::Relaxed);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_higher_roles_use_a_reserved_connection() {
        let check = async |role: Role| check_connection(|| role).is_ok();
        assert!(on_connection(None, check(Role::User)).await);
        let reserved = ReservedConnection::default();
        for (role, is_allowed) in [(Role::User, false), (Role::Service, true)] {
            let checked = on_connection(Some(reserved.clone()), check(role)).await;
            assert_eq!((checked, reserved.is_confirmed()), (is_allowed, is_allowed));
        }
    }
}
