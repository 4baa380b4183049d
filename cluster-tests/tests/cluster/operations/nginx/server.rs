//! Starts an nginx that has its own ports and files.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::Duration;

use cluster_tests::certificates::Authority;
use cluster_tests::http::install_crypto_provider;
use cluster_tests::{Cluster, ports, wait};
use tempfile::TempDir;
use tokio::net::TcpStream;

const DEPLOYED: &str = include_str!("../../../../../deploy/nginx.conf");
/// Debian's place of the program, which is not on the path of all users.
const DEBIAN_PROGRAM: &str = "/usr/sbin/nginx";
const WAIT_MAX: Duration = Duration::from_secs(60);

/// A running nginx. Dropping it stops the process.
pub struct Nginx {
    /// URL of the cluster through deploy/nginx.conf, without a slash at the end.
    pub url: String,
    /// URL of the first node through a server that sets nothing but `proxy_pass`.
    pub url_with_defaults: String,
    /// The authority of nginx's certificate, in PEM.
    pub authority: Vec<u8>,
    pub authority_file: PathBuf,
    /// The access log of deploy/nginx.conf.
    pub log_file: PathBuf,
    process: Child,
    _directory: TempDir,
}

impl Nginx {
    pub async fn before(cluster: &Cluster) -> Nginx {
        let directory = tempfile::tempdir().unwrap();
        let authority = Authority::new("nginx");
        let files = authority.issue(directory.path(), "nginx", &authority);
        let (secure, plain) = (ports::free(), ports::free());
        let node = |at: usize| cluster.nodes()[at % cluster.nodes().len()].http;
        let log_file = directory.path().join("duet.log");
        let mut deployed = DEPLOYED.to_owned();
        for (old, new) in [
            ("listen 443", format!("listen {secure}")),
            ("127.0.0.1:8081", node(0).to_string()),
            ("127.0.0.1:8082", node(1).to_string()),
            ("127.0.0.1:8083", node(2).to_string()),
            (
                "/etc/duet/http.pem",
                files.certificate.display().to_string(),
            ),
            ("/etc/duet/http.key", files.key.display().to_string()),
            ("/var/log/nginx/duet.log", log_file.display().to_string()),
        ] {
            assert!(deployed.contains(old), "deploy/nginx.conf lacks {old}");
            deployed = deployed.replace(old, &new);
        }
        let file = directory.path().join("nginx.conf");
        std::fs::write(&file, configuration(&deployed, plain, node(0))).unwrap();
        let is_debian = Path::new(DEBIAN_PROGRAM).exists();
        let mut command = Command::new(if is_debian { DEBIAN_PROGRAM } else { "nginx" });
        command.arg("-p").arg(directory.path()).arg("-c").arg(file);
        let mut nginx = Nginx {
            url: format!("https://{secure}/duet"),
            url_with_defaults: format!("http://{plain}/duet"),
            authority: authority.pem().as_bytes().to_vec(),
            authority_file: files.authorities,
            log_file,
            process: command.spawn().expect("nginx is installed"),
            _directory: directory,
        };
        for address in [secure, plain] {
            wait::until("nginx listens", WAIT_MAX, async || {
                assert_eq!(nginx.process.try_wait().unwrap(), None, "nginx has ended");
                TcpStream::connect(address).await.ok()
            })
            .await;
        }
        nginx
    }

    /// Returns the settings of an HTTP client that trusts this nginx.
    pub fn http(&self) -> reqwest::ClientBuilder {
        install_crypto_provider();
        let trusted = reqwest::Certificate::from_pem_bundle(&self.authority).unwrap();
        let http = reqwest::Client::builder().http1_only().no_proxy();
        http.tls_certs_only(trusted)
    }
}

impl Drop for Nginx {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

/// Returns the configuration of a single process that writes only to its own directory.
fn configuration(deployed: &str, plain: SocketAddr, node: SocketAddr) -> String {
    format!(
        "daemon off; master_process off; pid nginx.pid; error_log stderr;
        events {{}}
        http {{
            access_log off;
            client_body_temp_path body; proxy_temp_path proxy;
            fastcgi_temp_path fastcgi; scgi_temp_path scgi; uwsgi_temp_path uwsgi;
            {deployed}
            server {{ listen {plain}; location /duet/ {{ proxy_pass http://{node}/; }} }}
        }}"
    )
}
