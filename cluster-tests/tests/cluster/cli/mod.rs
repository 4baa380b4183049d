//! The commands of `duet` that clients use.

mod client_commands;
mod first_run;
mod imports;
mod prompt;
