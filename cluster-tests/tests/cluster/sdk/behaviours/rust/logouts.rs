//! The end of a client's login.

use client::Client;
use cluster_tests::Cluster;

#[tokio::test]
async fn a_logout_ends_only_its_own_login() {
    let cluster = Cluster::start(1).await;
    let (other, client, unused) = (cluster.client(), cluster.client(), cluster.client());
    other.me().await.unwrap();
    client.me().await.unwrap();
    let token = client.refresh().await.unwrap().body.access_token;
    let copy = Client::builder().urls(cluster.urls()).token(token);
    for ended in [&client, &unused, &client] {
        ended.logout().await.unwrap();
    }
    for ended in [client, unused, copy.build().unwrap()] {
        ended.me().await.expect_err("the login has ended");
    }
    assert_eq!(other.me().await.unwrap().user.id, "root");
}
