//! The option `--trusted-proxies`.

use super::{ConfigError, bad};
use crate::http::TrustedProxies;

/// Returns the proxies that the option names.
pub fn parse(given: Option<Vec<String>>) -> Result<TrustedProxies, ConfigError> {
    TrustedProxies::parse(&given.unwrap_or_default()).map_err(|text| {
        bad(format!(
            "--trusted-proxies: {text:?} is neither an IP address nor a range such as 10.0.0.0/8"
        ))
    })
}
