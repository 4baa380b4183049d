//! A bucket for files and backups, on an S3 server that the test starts on loopback.

mod endpoint;
mod server;

pub use endpoint::{Endpoint, Operation, Outage, Request};
pub use server::Server;

/// Variable with the size of a node's cache of files.
pub const CACHE_BYTES: &str = "DUET_FILE_CACHE_BYTES";

/// A server, and the endpoint at which nodes reach it.
#[derive(Debug)]
pub struct Bucket {
    /// The server, which the test reaches also in an outage.
    pub server: Server,
    /// The endpoint for nodes.
    pub endpoint: Endpoint,
}

impl Bucket {
    /// Starts the server and the endpoint.
    pub async fn start() -> Bucket {
        let server = Server::start().await;
        let endpoint = Endpoint::before(&server).await;
        Bucket { server, endpoint }
    }
}

/// Returns the statement that moves files to a directory of the bucket.
pub fn set_files_to(directory: &str) -> String {
    format!("ALTER SYSTEM SET files_to = 's3://bucket/{directory}'")
}
