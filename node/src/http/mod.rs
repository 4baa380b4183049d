//! The HTTP edge: converts requests to calls and replies to responses. Handlers do nothing else.

mod backup;
mod call;
mod commits;
mod console;
mod cors;
mod delivery;
mod files;
mod form;
mod front;
mod openapi;
mod proxies;
mod routes;
mod rows;
mod server;
mod socket;
mod stream;
mod table_events;
mod table_stream;
mod unsent;

pub use self::cors::Origins;
pub use self::front::{Edge, Front};
pub use self::proxies::TrustedProxies;
pub use self::routes::routes;
pub use self::server::{HttpListener, Serving, bind};
