//! The file `FORMAT`, which contains the kind and the version of the database in a directory.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use super::Role;
use crate::error::{Error, Result};
use crate::files::{sync_parent, write_atomically};

const FILE: &str = "FORMAT";

/// Version of the keys, values and column families in both databases.
const VERSION: u32 = 1;

/// Prepares `dir` for opening a database. Checks the format if there is one, and otherwise creates
/// the directory and its format file.
pub(super) fn prepare(dir: &Path, role: Role) -> Result<()> {
    let path = dir.join(FILE);
    match fs::read(&path) {
        Ok(found) if found == content(role).into_bytes() => Ok(()),
        Ok(found) => Err(Error::Foreign {
            what: format!(
                "{} holds \"{}\"; this version of duet reads only \"{}\"",
                dir.display(),
                String::from_utf8_lossy(&found).trim_end(),
                content(role).trim_end(),
            ),
        }),
        Err(e) if e.kind() == ErrorKind::NotFound => create(dir, role),
        Err(e) => Err(Error::io("read", &path, &e)),
    }
}

/// Writes the format file.
pub(super) fn write(dir: &Path, role: Role) -> Result<()> {
    write_atomically(&dir.join(FILE), content(role).as_bytes())
}

fn create(dir: &Path, role: Role) -> Result<()> {
    // Every RocksDB database has this file. Without a format file, another program has created the
    // database, or a copy is unfinished.
    let current = dir.join("CURRENT");
    if fs::exists(&current).map_err(|e| Error::io("read", &current, &e))? {
        return Err(Error::Foreign {
            what: format!(
                "{} holds a database without a {FILE} file; it is an unfinished copy, or another \
                 program created it",
                dir.display()
            ),
        });
    }
    fs::create_dir_all(dir).map_err(|e| Error::io("create", dir, &e))?;
    sync_parent(dir)?;
    write(dir, role)
}

fn content(role: Role) -> String {
    let holds = match role {
        Role::Log => "log",
        Role::State => "state",
        Role::Scratch => "scratch",
    };
    format!("duet {holds} {VERSION}\n")
}
