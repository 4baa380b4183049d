//! The option `--without-tls`, and the rule that a port beyond loopback needs it or TLS.

use super::{Config, ConfigError, bad};

/// Refuses a node that would send plain text over a network, unless `given` names the port.
pub fn check(config: &Config, given: Option<Vec<String>>) -> Result<(), ConfigError> {
    let given = given.unwrap_or_default();
    let trusted = given.iter().map(|port| port.trim());
    // An empty environment variable counts as not set.
    let trusted: Vec<&str> = trusted.filter(|port| !port.is_empty()).collect();
    if let Some(unknown) = trusted.iter().find(|port| !["http", "rpc"].contains(port)) {
        return Err(bad(format!(
            "--without-tls (DUET_WITHOUT_TLS): {unknown:?} is neither http nor rpc; PostgreSQL's \
             port has the option --pg-without-tls"
        )));
    }
    let http_options = "--http-tls-cert, --http-tls-key";
    let rpc_options = "--rpc-tls-cert, --rpc-tls-key, --rpc-tls-ca";
    let ports = [
        ("http", config.http, config.http_tls.is_some(), http_options),
        ("rpc", config.rpc, config.rpc_tls.is_some(), rpc_options),
    ];
    let (mut plain, mut refused, mut options) = (Vec::new(), Vec::new(), Vec::new());
    for (port, address, has_tls, tls_options) in ports {
        if has_tls || address.ip().to_canonical().is_loopback() {
            continue;
        }
        plain.push(port);
        if !trusted.contains(&port) {
            refused.push(format!("--{port} {address}"));
            options.push(tls_options);
        }
    }
    if refused.is_empty() {
        return Ok(());
    }
    Err(bad(format!(
        "TLS is missing: {} would send passwords and data over the network in plain text; use \
         certificates ({}), or set DUET_WITHOUT_TLS={} if you trust that network",
        refused.join(" and "),
        options.join(", "),
        plain.join(",")
    )))
}
