//! The password of the user `root`: in a new cluster, and after it was lost.

use std::time::Duration;

use node_pg::run_as_root;
use rand::distr::{Alphanumeric, SampleString};
use service::auth::founding::ROOT;
use service::auth::passwords::Hashes;
use types::{Error, ErrorCode, Result};

use super::ServeError;
use crate::config::Config;
use crate::data_dir::{self, DataDir, DataDirError};
use crate::http::Front;

/// Length of a generated password, in characters. It has 142 random bits.
const GENERATED_CHARS: usize = 24;
/// Pause before a reset is tried again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Source of the password of `root`. Used only until the cluster is bootstrapped.
#[derive(Clone)]
pub enum RootPassword {
    /// The operator's configuration.
    Given(String),
    /// The node generates a password and stores it in its data directory, where client commands on
    /// the same machine find it.
    Generated,
    /// `root` has no password until the first `POST /v1/api/auth/setup`.
    SetOverHttp,
    /// No password is configured, but other machines can reach the node. Their users could not read
    /// a generated password, and without a password the first caller would control the cluster. The
    /// node refuses to bootstrap.
    Missing,
}

const MISSING: &str = "DUET_ROOT_PASSWORD is missing: a node that other machines can reach needs a \
                       password for root before it can bootstrap a cluster";

impl RootPassword {
    /// Returns the source that the configuration selects.
    pub fn of(config: &Config) -> RootPassword {
        match &config.root_password {
            Some(password) => RootPassword::Given(password.clone()),
            None if config.setup_over_http => RootPassword::SetOverHttp,
            None if config.is_loopback() => RootPassword::Generated,
            None => RootPassword::Missing,
        }
    }

    /// Returns an error if there is no password and none may be generated.
    pub fn require(&self) -> std::result::Result<(), ServeError> {
        match self {
            RootPassword::Missing => Err(ServeError::new(MISSING)),
            _ => Ok(()),
        }
    }

    /// Returns the initial hashes of `root`, which are empty if there is no password yet. A
    /// generated password is on disk when this returns.
    ///
    /// Must not be called after the bootstrap, because it could replace a password file that is in
    /// use.
    pub async fn hashes(&self, dir: &DataDir, has_scram: bool) -> Result<Hashes> {
        let failed = |error: String| Error::new(ErrorCode::InternalError, error);
        let file = |error: DataDirError| failed(error.to_string());
        let password = match self {
            RootPassword::Generated => dir.root_password(generate).map_err(file)?,
            RootPassword::Given(password) => {
                dir.remove_root_password().map_err(file)?;
                password.clone()
            }
            RootPassword::SetOverHttp => {
                dir.remove_root_password().map_err(file)?;
                return Ok(Hashes::default());
            }
            RootPassword::Missing => {
                return Err(Error::new(ErrorCode::InvalidInput, MISSING));
            }
        };
        tokio::task::spawn_blocking(move || Hashes::new(&password, has_scram))
            .await
            .map_err(|error| failed(error.to_string()))?
    }
}

/// Gives `root` the configured password, or a new one that it stores in the data directory. Waits
/// for a leader. Access to the data directory is the proof that the operator may do this.
pub async fn reset(
    config: &Config,
    dir: &DataDir,
    front: &Front,
) -> std::result::Result<(), ServeError> {
    let password = match &config.root_password {
        Some(password) => password.clone(),
        None => {
            dir.remove_root_password()?;
            dir.root_password(generate)?
        }
    };
    let quoted = password.replace('\'', "''");
    let statement = format!("ALTER USER {ROOT} SET PASSWORD '{quoted}'");
    while let Err(error) = run_as_root(front.admission(), statement.clone()).await {
        if !error.retryable() && !error.maybe_applied {
            let message = format!("cannot reset the password of root: {error}");
            return Err(ServeError::new(message));
        }
        tracing::warn!(%error, "cannot reset the password of root yet; trying again");
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    let file = data_dir::root_password_file(&config.data_dir);
    match config.root_password {
        Some(_) => {
            // Not earlier: if the new password is refused, the stored one is still valid.
            dir.remove_root_password()?;
            tracing::warn!("set the password of root to DUET_ROOT_PASSWORD");
        }
        None => tracing::warn!(file = %file.display(), "generated a new password for root"),
    }
    Ok(())
}

fn generate() -> String {
    Alphanumeric.sample_string(&mut rand::rng(), GENERATED_CHARS)
}

#[cfg(test)]
mod tests {
    use service::auth::passwords;

    use super::*;
    use crate::config::ServeArgs;

    fn of(args: ServeArgs) -> RootPassword {
        RootPassword::of(&Config::resolve(args).expect("resolves"))
    }

    fn open() -> ServeArgs {
        ServeArgs {
            http: Some("0.0.0.0:8080".into()),
            without_tls: Some(vec!["http".into(), "rpc".into()]),
            bootstrap: Some(true),
            ..ServeArgs::default()
        }
    }

    #[test]
    fn only_a_loopback_node_generates_a_password() {
        assert!(matches!(of(ServeArgs::default()), RootPassword::Generated));
        let refused = of(open()).require().expect_err("must be refused");
        assert!(refused.to_string().contains("DUET_ROOT_PASSWORD"));
        let rpc = ServeArgs {
            rpc: Some("10.0.0.1:9188".into()),
            cluster_secret: Some("between us".into()),
            http: None,
            ..open()
        };
        assert!(matches!(of(rpc), RootPassword::Missing));
    }

    #[test]
    fn a_configured_password_has_priority() {
        let args = ServeArgs {
            root_password: Some("long enough".into()),
            setup_over_http: Some(true),
            ..open()
        };
        assert!(matches!(of(args), RootPassword::Given(_)));
        let args = ServeArgs {
            setup_over_http: Some(true),
            ..open()
        };
        assert!(matches!(of(args), RootPassword::SetOverHttp));
    }

    #[tokio::test]
    async fn an_unused_generated_password_is_removed() {
        let path = tempfile::tempdir().expect("temp dir");
        let dir = DataDir::open(path.path()).expect("opens");
        let file = crate::data_dir::root_password_file(path.path());
        let hashes = async |password: RootPassword| {
            let hashes = password.hashes(&dir, true).await.expect("hashes");
            assert!(hashes.scram.is_some());
            hashes.argon2id
        };
        let first = hashes(RootPassword::Generated).await;
        let kept = crate::data_dir::read_root_password(&file).expect("is there");
        assert!(passwords::verify(&kept, &first));
        // The node restarts before it has bootstrapped the cluster.
        let again = hashes(RootPassword::Generated).await;
        assert!(passwords::verify(&kept, &again));
        let given = hashes(RootPassword::Given("long enough".into())).await;
        assert!(passwords::verify("long enough", &given) && !file.exists());
    }
}
