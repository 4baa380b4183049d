//! Writes log lines to stderr: text on a terminal, JSON otherwise.

use std::io::IsTerminal;

use tracing_subscriber::EnvFilter;

use crate::config::LogFormat;

/// Starts logging for the process. An invalid filter is reported and replaced by `info`.
pub fn start(filter: &str, format: Option<LogFormat>) {
    // A word that is not a level, such as `warning`, names a module. Without a level for the other
    // modules, not even their errors would be written.
    let parsed = EnvFilter::try_new(format!("warn,{filter}"));
    let problem = parsed.as_ref().err().map(ToString::to_string);
    let filter = parsed.unwrap_or_else(|_| EnvFilter::new("info"));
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
