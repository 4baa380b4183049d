//! Writes log lines to stderr: text on a terminal, JSON otherwise.

use std::io::IsTerminal;

use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::ParseError;

use crate::config::LogFormat;

/// Silences the libraries that log statements, values or the messages of clients. A filter can
/// still name them. Each name also covers the crates whose names begin with it.
const QUIET: &str = "sqlparser=off,datafusion=off,tungstenite=off";

/// Starts logging for the process. An invalid filter is reported and replaced by `info`.
pub fn start(filter: &str, format: Option<LogFormat>) {
    let parsed = parse(filter);
    let problem = parsed.as_ref().err().map(ToString::to_string);
    let filter = parsed.unwrap_or_else(|_| EnvFilter::new(format!("info,{QUIET}")));
    let format = format.unwrap_or(if std::io::stderr().is_terminal() {
        LogFormat::Human
    } else {
        LogFormat::Json
    });
    let builder = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(std::io::stderr);
    match format {
        LogFormat::Human => builder.init(),
        LogFormat::Json => builder.json().flatten_event(true).init(),
    }
    if let Some(problem) = problem {
        tracing::warn!(problem, "invalid log filter; using info");
    }
}

fn parse(filter: &str) -> Result<EnvFilter, ParseError> {
    // A word that is not a level, such as `warning`, names a module. Without a level for the other
    // modules, not even their errors would be written.
    EnvFilter::try_new(format!("warn,{QUIET},{filter}"))
}

#[cfg(test)]
mod tests {
    use tracing::{Level, enabled};

    use super::*;

    #[test]
    fn a_low_level_does_not_log_the_statements_that_libraries_see() {
        let builder = tracing_subscriber::fmt().with_env_filter(parse("trace").unwrap());
        tracing::subscriber::with_default(builder.finish(), || {
            assert!(enabled!(target: "service::jobs", Level::DEBUG));
            assert!(!enabled!(target: "sqlparser", Level::DEBUG));
            assert!(!enabled!(target: "datafusion_optimizer::utils", Level::WARN));
        });
    }
}
