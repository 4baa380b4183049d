//! The examples in Rust of docs/workers.md and docs/serverless.md at 27dd1a1a.

use client as duetdb;
use reqwest::Method;
use reqwest::header::HeaderMap;

async fn examples(
    secret: String,
    (method, headers, body): (Method, HeaderMap, Vec<u8>),
) -> Result<u16, duetdb::Error> {
    let db = duetdb::Client::builder()
        .url("http://127.0.0.1:8080")
        .credentials("worker", "a long secret")
        .build()?;
    let answer = async |job: duetdb::Job| {
        let tokens = job.stream("chat.tokens", job.row["id"].clone());
        tokens.push("Yes, I am here.");
        let text = tokens.finish().await?;
        job.write(
            "INSERT INTO chat.messages (chat_id, reply_to, author, body) \
             VALUES ($1, $2, 'agent', $3)",
            vec![
                job.row["chat_id"].clone(),
                job.row["id"].clone(),
                text.into(),
            ],
        );
        Ok(())
    };
    db.worker("chat.questions", "agent", Default::default())
        .run(answer)
        .await?;
    let worker = db.worker("chat.questions", "agent", Default::default());
    let wake = worker.wake_handler(answer, duetdb::WakeOptions::new(secret))?;
    // In the route, respond with `response.status` and `response.text`.
    let response = wake.handle(method.as_str(), &headers, &body).await;
    Ok(response.status)
}
