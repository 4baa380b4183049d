//! The type REGCONFIG, which names the rules that turn words into lexemes.

use crate::opaque::Definition;

/// A text search configuration. Its number is the only byte of a REGCONFIG.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Config {
    /// Converts words to lower case.
    Simple = 1,
    /// Also drops English stop words, and reduces the other words to their stems.
    English = 2,
}

/// The configurations with their names and object ids, which are those of PostgreSQL 15.
const CONFIGS: [(Config, &str, u32); 2] = [
    (Config::Simple, "simple", 3748),
    (Config::English, "english", 13_164),
];

impl Config {
    /// Returns the configuration with these bytes of a REGCONFIG.
    pub fn of(bytes: &[u8]) -> Option<Config> {
        row_of(bytes).map(|(config, ..)| config)
    }
}

fn row_of(bytes: &[u8]) -> Option<(Config, &'static str, u32)> {
    let mut all = CONFIGS.into_iter();
    all.find(|(config, ..)| bytes == [*config as u8])
}

fn config_name(bytes: &[u8]) -> String {
    row_of(bytes).map_or("", |(_, name, _)| name).to_owned()
}

fn find_config(is_meant: impl Fn(&str, u32) -> bool) -> Option<Vec<u8>> {
    let mut all = CONFIGS.into_iter();
    let (config, ..) = all.find(|(_, name, oid)| is_meant(name, *oid))?;
    Some(vec![config as u8])
}

/// The name of a [`Config`].
pub const REGCONFIG: Definition = Definition {
    number: 8,
    sql: "REGCONFIG",
    postgres: "regconfig",
    oid: 3734,
    array: ("regconfig[]", 3735),
    pg_type: "3734 regconfig 4 t b N f 0 3735 i p 0 regconfigin regconfigout regconfigrecv \
              regconfigsend\n\
              3735 _regconfig -1 f b A f 3734 0 i x 0 array_in array_out array_recv array_send",
    pg_proc: "3736 regconfigin\n3737 regconfigout\n3738 regconfigrecv\n3739 regconfigsend",
    sample: "english",
    parse: |text| {
        let text = text.trim().to_ascii_lowercase();
        let given = text.strip_prefix("pg_catalog.").unwrap_or(&text);
        find_config(|name, _| name == given.trim_matches('"'))
            .ok_or("not supported: text search configurations other than english and simple")
    },
    is_valid: |bytes| row_of(bytes).is_some(),
    show: config_name,
    cast_to_text: config_name,
    cast_from: |_, _| None,
    implicit_from: &[],
    read_binary: |binary| find_config(|_, oid| binary == oid.to_be_bytes()),
    write_binary: |bytes| {
        let oid = row_of(bytes).map_or(0, |(.., oid)| oid);
        oid.to_be_bytes().to_vec()
    },
    functions: &[],
};
