//! PostgreSQL clients log in with SCRAM. They prove that they know their password without sending
//! it.

use std::num::NonZeroU32;

use cluster_tests::certificates::Authority;
use cluster_tests::http::connect_from_elsewhere;
use cluster_tests::user::PASSWORD;
use cluster_tests::{Cluster, ROOT_PASSWORD, User};
use tokio::net::TcpStream;
use tokio_postgres::NoTls;
use tokio_postgres::error::SqlState;

use crate::postgres::clients::{config, connect, psql_with};
use crate::postgres::wire::{Account, CLEAR_TEXT, SASL, Wire};

/// Number of connections from one address that may be logging in at the same time, see
/// `types::limits`.
const STARTING: usize = 512;

/// Begins a login with a user's name. Returns the connection and the code of the authentication
/// method that the server asks for.
async fn begin(cluster: &Cluster, node: usize, user: &str) -> (Wire, i32) {
    let stream = TcpStream::connect(cluster.nodes()[node].pg).await;
    let mut wire = Wire::new(stream.unwrap());
    let requested = wire.begin(user).await;
    (wire, requested)
}

/// Returns the code of the authentication method that a node asks this user for.
async fn requested(cluster: &Cluster, node: usize, user: &str) -> i32 {
    begin(cluster, node, user).await.1
}

/// Begins a login with SCRAM. Returns the salt and the number of iterations.
async fn salt(cluster: &Cluster, node: usize, user: &str) -> (String, NonZeroU32) {
    let (mut wire, requested) = begin(cluster, node, user).await;
    assert_eq!(requested, SASL);
    let challenge = wire.begin_scram().await;
    (challenge.salt, challenge.iterations)
}

async fn is_refused(cluster: &Cluster, node: usize, user: &str, password: &str) {
    let connected = config(cluster, node, user, password).connect(NoTls).await;
    let error = connected.err().expect("is refused");
    assert_eq!(error.code(), Some(&SqlState::INVALID_PASSWORD), "{error:?}");
}

#[tokio::test]
async fn every_node_checks_passwords_that_clients_do_not_send() {
    let cluster = Cluster::start(3).await;
    let admin: User = cluster.root().await;
    admin.create("pg_scram", "user").await;
    let other = "another horse 8";
    for (password, wrong) in [(PASSWORD, other), (other, PASSWORD)] {
        admin
            .ok(&format!("ALTER USER pg_scram SET PASSWORD '{password}'"))
            .await;
        for node in 0..3 {
            assert_eq!(requested(&cluster, node, "pg_scram").await, SASL);
            let client = connect(&cluster, node, "pg_scram", password).await;
            client.batch_execute("SELECT 1").await.unwrap();
            is_refused(&cluster, node, "pg_scram", wrong).await;
            is_refused(&cluster, node, "pg_nobody", password).await;
        }
    }
}

#[tokio::test]
async fn clients_cannot_find_out_which_users_exist() {
    let cluster = Cluster::start(3).await;
    let known = salt(&cluster, 0, "root").await;
    let unknown = salt(&cluster, 0, "pg_nobody").await;
    assert_eq!((known.0.len(), &known.1), (unknown.0.len(), &unknown.1));
    for node in 0..3 {
        assert_eq!(salt(&cluster, node, "root").await, known);
        assert_eq!(salt(&cluster, node, "pg_nobody").await, unknown);
        assert_ne!(salt(&cluster, node, "pg_no_one").await, unknown);
    }
}

#[tokio::test]
async fn users_without_a_scram_verifier_send_their_password() {
    let mut cluster = Cluster::start_with(1, &[("DUET_NO_SCRAM", "true")]).await;
    let admin: User = cluster.root().await;
    admin.create("alice", "user").await;
    assert_eq!(requested(&cluster, 0, "alice").await, CLEAR_TEXT);
    connect(&cluster, 0, "alice", PASSWORD).await;

    // The record of alice has no verifier for SCRAM, like records from older versions.
    let node = &mut cluster.nodes_mut()[0];
    node.set_variable("DUET_NO_SCRAM", None);
    assert!(node.terminate().await.success());
    cluster.restart(&[0]).await;
    assert_eq!(requested(&cluster, 0, "nobody").await, SASL);
    assert_eq!(requested(&cluster, 0, "alice").await, CLEAR_TEXT);
    let client = connect(&cluster, 0, "alice", PASSWORD).await;
    is_refused(&cluster, 0, "alice", "wrong").await;

    // Setting the same password again adds the verifier and ends no session.
    admin
        .ok(&format!("ALTER USER alice SET PASSWORD '{PASSWORD}'"))
        .await;
    assert_eq!(requested(&cluster, 0, "alice").await, SASL);
    client.batch_execute("SELECT 1").await.unwrap();
    connect(&cluster, 0, "alice", PASSWORD).await;
    is_refused(&cluster, 0, "alice", "wrong").await;
}

#[tokio::test]
async fn psql_binds_its_login_to_the_certificate() {
    let directory = tempfile::tempdir().unwrap();
    let authority = Authority::new("ours");
    let files = authority.issue(directory.path(), "node", &authority);
    let env = files.http();
    let env: Vec<(&str, &str)> = env
        .iter()
        .map(|(name, value)| (name.as_str(), value.as_str()))
        .collect();
    let cluster = Cluster::start_with(1, &env).await;
    let parameters = "?sslmode=require&channel_binding=require";
    let text = psql_with(&cluster, parameters, "--csv", "SELECT 1 AS one").await;
    assert_eq!(text, "one\n1\n");
}

#[tokio::test]
async fn a_client_gets_an_error_if_too_many_are_logging_in() {
    let cluster = Cluster::start(1).await;
    let server = cluster.nodes()[0].pg;
    let mut starting = Vec::new();
    for _ in 0..STARTING {
        starting.push(TcpStream::connect(server).await.unwrap());
    }
    let connected = config(&cluster, 0, "root", ROOT_PASSWORD)
        .connect(NoTls)
        .await;
    let error = connected.err().expect("is refused");
    let code = error.code();
    assert_eq!(code, Some(&SqlState::TOO_MANY_CONNECTIONS), "{error:?}");
    // Clients at other addresses can connect.
    let elsewhere = connect_from_elsewhere(server).await;
    let mut other = Account::new("root", ROOT_PASSWORD).log_in(elsewhere).await;
    assert_eq!(other.query("SELECT 1").await.as_deref(), Ok("1"));
}
