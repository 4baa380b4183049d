//! Starts an S3 server on loopback: [Moto](https://docs.getmoto.org), or SeaweedFS.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command};
use std::time::Duration;

use serde_json::json;
use tempfile::TempDir;

use crate::http::client_trusting;
use crate::{logs, ports, wait};

/// Environment variable with the path of SeaweedFS's program `weed`, which then replaces Moto.
const WEED: &str = "DUET_TEST_WEED";
/// Longest time until the server stores objects.
const START_MAX: Duration = Duration::from_secs(120);
pub(super) const KEY: &str = "key";
pub(super) const SECRET: &str = "the-secret-of-the-bucket";

/// A server with one bucket, `s3://bucket`. Dropping it stops the process.
#[derive(Debug)]
pub struct Server {
    pub(super) url: String,
    http: reqwest::Client,
    process: Child,
    directory: TempDir,
}

impl Server {
    /// Starts the server and creates the bucket.
    pub async fn start() -> Server {
        let directory = tempfile::tempdir().expect("the temporary directory is writable");
        let address = ports::free();
        let mut command = match std::env::var_os(WEED) {
            Some(program) => weed(&program, address.port(), directory.path()),
            None => moto(address.port()),
        };
        let log = File::create(directory.path().join("log")).expect("the directory is writable");
        command.stdout(log.try_clone().expect("a file handle can be copied"));
        let process = command.stderr(log).spawn();
        let mut server = Server {
            url: format!("http://{address}"),
            http: client_trusting(None),
            process: process.expect("the S3 server is installed: run `cargo xtask test`"),
            directory,
        };
        // SeaweedFS creates buckets before it can store objects.
        for (path, body) in [("bucket", ""), ("bucket/ready", "yes")] {
            wait::until("the S3 server starts", START_MAX, async || {
                if let Ok(Some(status)) = server.process.try_wait() {
                    let last = logs::tail(&server.directory.path().join("log"), 20);
                    panic!("the S3 server exited with {status}\n{last}");
                }
                let request = server.http.put(format!("{}/{path}", server.url));
                let response = request.body(body).send().await.ok()?;
                response.status().is_success().then_some(())
            })
            .await;
        }
        server
    }

    /// Stores a small object, as another user of the bucket would.
    pub async fn put(&self, key: &str) {
        let request = self.http.put(format!("{}/bucket/{key}", self.url));
        text(request.body("foreign")).await;
    }

    /// Returns the keys of the objects with this prefix, and their sizes in bytes.
    pub async fn objects(&self, prefix: &str) -> BTreeMap<String, usize> {
        let mut objects = BTreeMap::<String, usize>::new();
        loop {
            let mut url = format!("{}/bucket?list-type=2&prefix={prefix}", self.url);
            if let Some((last, _)) = objects.last_key_value() {
                url = format!("{url}&start-after={last}");
            }
            let page = text(self.http.get(url)).await;
            for object in page.split("<Contents>").skip(1) {
                let size = element(object, "Size").parse().expect("a size is a number");
                objects.insert(element(object, "Key").to_owned(), size);
            }
            if element(&page, "IsTruncated") != "true" {
                return objects;
            }
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // An error means that the process has already ended.
        drop((self.process.kill(), self.process.wait()));
    }
}

async fn text(request: reqwest::RequestBuilder) -> String {
    let response = request.send().await.expect("the S3 server responds");
    let response = response.error_for_status().expect("the request succeeds");
    response.text().await.expect("the response is text")
}

/// Returns the text of the first XML element with this name.
fn element<'a>(xml: &'a str, name: &str) -> &'a str {
    let (_, rest) = xml.split_once(&format!("<{name}>")).unwrap_or_default();
    rest.split('<').next().unwrap_or_default()
}

fn moto(port: u16) -> Command {
    let mut command = Command::new("moto_server");
    command.args(["-H", "127.0.0.1", "-p", &port.to_string()]);
    command
}

fn weed(program: &OsStr, port: u16, directory: &Path) -> Command {
    // SeaweedFS checks the signatures of nodes. The test's own requests have none.
    let actions = ["Admin", "Read", "Write", "List"];
    let credentials = json!([{"accessKey": KEY, "secretKey": SECRET}]);
    let config = json!({"identities": [
        {"name": "anonymous", "actions": actions},
        {"name": "duet", "actions": actions, "credentials": credentials},
    ]});
    fs::write(directory.join("s3.json"), config.to_string()).expect("the directory is writable");
    let mut command = Command::new(program);
    command
        .current_dir(directory)
        .args([
            "-logtostderr",
            "server",
            "-dir=.",
            "-master.telemetry=false",
        ])
        .args(["-ip=127.0.0.1", "-ip.bind=127.0.0.1"])
        .args(["-master.volumeSizeLimitMB=256", "-volume.max=32"])
        .args(["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"])
        .args(["-s3", "-s3.config=s3.json", "-s3.port.iceberg=0"])
        .arg(format!("-s3.port={port}"))
        .arg(format!("-s3.port.grpc={}", ports::free().port()));
    for part in ["master", "volume", "filer"] {
        command.arg(format!("-{part}.port={}", ports::free().port()));
        command.arg(format!("-{part}.port.grpc={}", ports::free().port()));
    }
    command
}
