//! Follows a table with KalamDB's client, while the node of its socket is killed and started again.

use std::env::var;
use std::error::Error;
use std::time::Duration;

use kalam_client::{AuthProvider, KalamLinkClient, LiveRowsEvent, LiveRowsSubscription};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

fn client(url: &str) -> Result<KalamLinkClient> {
    let login = AuthProvider::basic_auth(var("PGUSER")?, var("PGPASSWORD")?);
    Ok(KalamLinkClient::builder()
        .base_url(url)
        .auth(login)
        .build()?)
}

/// Reads the subscription until it has exactly the rows with these bodies.
async fn until(live: &mut LiveRowsSubscription, expected: &[&str]) -> Result<()> {
    loop {
        let next = tokio::time::timeout(Duration::from_secs(60), live.next()).await?;
        let rows = match next.ok_or("the subscription has ended")?? {
            LiveRowsEvent::Rows { rows, .. } => serde_json::to_value(rows)?,
            error => return Err(format!("{error:?}").into()),
        };
        let rows = rows.as_array().ok_or("no list")?.iter();
        let mut bodies: Vec<&str> = rows.filter_map(|row| row["body"].as_str()).collect();
        bodies.sort_unstable();
        println!("{} rows, first {:?}", bodies.len(), bodies.first());
        if bodies == expected {
            return Ok(());
        }
    }
}

/// Asks the test to do something to a node, and waits for that.
fn ask(request: &str) -> Result<()> {
    println!("{request}");
    std::io::stdin().read_line(&mut String::new())?;
    Ok(())
}

#[tokio::main]
async fn main() -> Result<()> {
    let urls = var("DUET_URL")?;
    let urls: Vec<&str> = urls.split(',').collect();
    let (reader, writer) = (client(urls[0])?, client(urls[1])?);
    let run = async |sql: &str| writer.execute_query(sql, None, None, None).await.map(drop);
    run("CREATE NAMESPACE app").await?;
    run("CREATE USER TABLE app.notes (id BIGINT PRIMARY KEY, chat TEXT, body TEXT, price NUMERIC)")
        .await?;
    run("INSERT INTO app.notes SELECT n, 'a', 'old' FROM generate_series(1, 2500) n").await?;
    let mut live = reader
        .live("SELECT * FROM app.notes WHERE chat = 'a'")
        .await?;
    until(&mut live, &["old"; 2500]).await?;
    live.close().await?;

    run("DELETE FROM app.notes WHERE id > 4").await?;
    let mut live = reader
        .live("SELECT * FROM app.notes WHERE chat = 'a'")
        .await?;
    until(&mut live, &["old"; 4]).await?;
    run("UPDATE app.notes SET body = 'one' WHERE id = 1").await?;
    until(&mut live, &["old", "old", "old", "one"]).await?;

    let (host, port) = (var("PGHOST")?, var("PGPORT")?);
    let first = |list: &str| list.split(',').next().unwrap_or_default().to_owned();
    let node = format!("{}:{}", first(&host), first(&port));
    ask(&format!("kill {node}"))?;
    run("INSERT INTO app.notes VALUES (5, 'a', 'five')").await?;
    run("UPDATE app.notes SET body = 'two' WHERE id = 2").await?;
    run("UPDATE app.notes SET chat = 'b' WHERE id = 3").await?;
    run("DELETE FROM app.notes WHERE id = 4").await?;
    ask(&format!("start {node}"))?;
    until(&mut live, &["five", "one", "two"]).await
}
