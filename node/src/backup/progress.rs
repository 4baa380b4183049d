//! Progress bars on stderr. Nothing is shown if stderr is not a terminal.

use indicatif::{ProgressBar, ProgressStyle};

/// Returns a bar that ends at `total`. Its message is shown after it.
pub fn bar(total: u64) -> ProgressBar {
    let style = ProgressStyle::with_template("[{bar:30}] {percent:>3} % {msg}, {eta} left");
    let bar = ProgressBar::new(total.max(1));
    bar.set_style(style.unwrap_or_else(|_invalid| ProgressStyle::default_bar()));
    bar
}

/// Returns a spinner with the elapsed time, for work whose size is unknown. Its message is shown
/// before the time.
pub fn clock() -> ProgressBar {
    let style = ProgressStyle::with_template("{spinner} {msg} in {elapsed}");
    let bar = ProgressBar::no_length();
    bar.set_style(style.unwrap_or_else(|_invalid| ProgressStyle::default_spinner()));
    bar
}
