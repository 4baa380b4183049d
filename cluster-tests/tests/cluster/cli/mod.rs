//! The commands of `duet` that clients use.

mod client_commands;
mod dev;
mod first_run;
mod imports;
mod init;
mod migrate;
mod new_project;
mod prompt;
