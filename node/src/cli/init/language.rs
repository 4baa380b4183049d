//! The languages of a project's worker.

/// The language of the agent and its test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Language {
    Typescript,
    Python,
}
