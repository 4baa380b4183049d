use super::*;

fn resolve(args: ServeArgs) -> Result<Config, String> {
    Config::resolve(args).map_err(|e| e.to_string())
}

#[test]
fn a_single_node_on_loopback_bootstraps_itself() {
    let config = resolve(ServeArgs::default()).ok().map(|c| c.begin);
    assert_eq!(
        config,
        Some(Begin::Bootstrap {
            unless_clustered: vec![]
        })
    );
}

#[test]
fn a_reachable_node_does_not_bootstrap_itself() {
    for args in [
        ServeArgs {
            http: Some("10.0.0.1:8080".into()),
            ..trusting("http")
        },
        ServeArgs {
            rpc: Some("10.0.0.1:9188".into()),
            cluster_secret: Some("between us".into()),
            ..trusting("rpc")
        },
        ServeArgs {
            node_id: Some(2),
            ..Default::default()
        },
        ServeArgs {
            advertise_rpc: Some("db1:9188".into()),
            ..Default::default()
        },
    ] {
        assert_eq!(resolve(args).ok().map(|c| c.begin), Some(Begin::Refuse));
    }
}

/// Arguments of a node that other machines can reach.
fn open(rpc: &str) -> ServeArgs {
    ServeArgs {
        rpc: Some(rpc.into()),
        bootstrap: Some(true),
        cluster_secret: Some("between us".into()),
        ..trusting("http,rpc")
    }
}

/// Arguments with this value of `--without-tls`.
fn trusting(ports: &str) -> ServeArgs {
    ServeArgs {
        without_tls: Some(ports.split(',').map(str::to_owned).collect()),
        ..Default::default()
    }
}

#[test]
fn each_port_beyond_loopback_needs_tls_or_trust() {
    let args = |http: &str, rpc: &str, ports: &str| ServeArgs {
        http: Some(format!("{http}:8080")),
        without_tls: trusting(ports).without_tls,
        ..open(&format!("{rpc}:9188"))
    };
    let (near, far) = ("127.0.0.2", "10.0.0.1");
    for (http, rpc, ports, says) in [
        (near, "[::1]", "", None),
        (far, near, "http", None),
        (far, far, "rpc, http", None),
        ("0.0.0.0", near, "", Some("DUET_WITHOUT_TLS=http ")),
        ("[::]", near, "rpc", Some("DUET_WITHOUT_TLS=http ")),
        (near, far, "http", Some("DUET_WITHOUT_TLS=rpc ")),
        (far, far, "", Some("DUET_WITHOUT_TLS=http,rpc ")),
        (far, far, "http", Some(": --rpc 10.0.0.1:9188 would")),
        (near, near, "true", Some("\"true\" is neither")),
    ] {
        match (resolve(args(http, rpc, ports)).err(), says) {
            (Some(error), Some(says)) => assert!(error.contains(says), "{error}"),
            (error, says) => assert_eq!(error.as_deref(), says, "{http} {rpc} {ports}"),
        }
    }
    let file = tempfile::NamedTempFile::new().expect("temp file");
    let certified = |ports| ServeArgs {
        http_tls_cert: Some(file.path().into()),
        http_tls_key: Some(file.path().into()),
        ..args(far, far, ports)
    };
    assert!(resolve(certified("rpc")).is_ok());
    let error = resolve(certified("")).err().expect("refused");
    assert!(error.contains("DUET_WITHOUT_TLS=rpc "), "{error}");
}

#[test]
fn a_reachable_node_needs_a_secret_or_certificates() {
    assert!(resolve(open("10.0.0.1:9188")).is_ok());
    for secret in [None, Some(String::new())] {
        let args = ServeArgs {
            cluster_secret: secret,
            ..open("10.0.0.1:9188")
        };
        let error = resolve(args).err().expect("refused");
        assert!(error.contains("DUET_CLUSTER_SECRET"), "{error}");
    }
    let dir = tempfile::tempdir().expect("temp dir");
    let file = dir.path().join("a.pem");
    std::fs::write(&file, "PEM").expect("write");
    let certified = ServeArgs {
        cluster_secret: None,
        rpc_tls_cert: Some(file.clone()),
        rpc_tls_key: Some(file.clone()),
        rpc_tls_ca: Some(file),
        ..open("10.0.0.1:9188")
    };
    assert!(resolve(certified).is_ok());
}

#[test]
fn an_empty_password_counts_as_missing() {
    let args = |password: &str| ServeArgs {
        root_password: Some(password.into()),
        ..Default::default()
    };
    let config = resolve(args("")).expect("resolves");
    assert_eq!(config.root_password, None);
    let error = resolve(args("1234567")).err().expect("refused");
    assert!(error.contains("DUET_ROOT_PASSWORD"), "{error}");
    assert!(resolve(args("12345678")).is_ok());
}

#[test]
fn a_node_on_all_addresses_needs_an_advertised_one() {
    let error = resolve(open("0.0.0.0:9188")).err().expect("refused");
    assert!(error.contains("--advertise-rpc"), "{error}");
    let rpc = ServeArgs {
        advertise_rpc: Some("db1:9188".into()),
        http: Some("[::]:8080".into()),
        ..open("0.0.0.0:9188")
    };
    let error = resolve(rpc.clone()).err().expect("refused");
    assert!(error.contains("--advertise-http"), "{error}");
    let both = ServeArgs {
        advertise_http: Some("http://db1:8080".into()),
        ..rpc
    };
    assert!(resolve(both).is_ok());
    // A node whose RPC listener is on loopback needs no advertised address, because no other
    // node can use it. An example is a single node in a container.
    let alone = ServeArgs {
        http: Some("0.0.0.0:8080".into()),
        bootstrap: Some(true),
        ..trusting("http")
    };
    assert!(resolve(alone).is_ok());
}

#[test]
fn a_listener_can_have_a_host_name() {
    let args = ServeArgs {
        http: Some("localhost:8080".into()),
        ..Default::default()
    };
    let config = resolve(args).expect("resolves");
    assert_eq!(config.http, SocketAddr::from(([127, 0, 0, 1], 8080)));
    let args = ServeArgs {
        http: Some("no.such.host.invalid:8080".into()),
        ..Default::default()
    };
    let error = resolve(args).err().expect("refused");
    assert!(
        error.contains("--http") && error.contains("no.such.host"),
        "{error}"
    );
}

#[test]
fn flags_win_over_the_file_and_the_file_over_defaults() {
    let dir = tempfile::tempdir().expect("temp dir");
    let path = dir.path().join("duet.toml");
    std::fs::write(&path, "http = \"127.0.0.1:1\"\nrpc = \"127.0.0.1:2\"\n").expect("write");
    let args = ServeArgs {
        config: Some(path),
        http: Some("127.0.0.1:3".into()),
        ..Default::default()
    };
    let config = resolve(args).expect("resolves");
    assert_eq!((config.http.port(), config.rpc.port()), (3, 2));
    assert_eq!(config.data_dir, PathBuf::from("./duet-data"));
}

#[test]
fn only_the_given_proxies_are_trusted() {
    let dir = tempfile::tempdir().expect("temp dir");
    let path = dir.path().join("duet.toml");
    std::fs::write(&path, "trusted_proxies = [\"127.0.0.0/8\"]\n").expect("write");
    let trusts_loopback = |config: Option<PathBuf>, flag: Option<&str>| {
        let args = ServeArgs {
            config,
            trusted_proxies: flag.map(|flag| vec![flag.to_owned()]),
            ..Default::default()
        };
        resolve(args).map(|config| config.trusted_proxies.contain([127, 0, 0, 1].into()))
    };
    assert_eq!(trusts_loopback(None, None), Ok(false));
    assert_eq!(trusts_loopback(Some(path.clone()), None), Ok(true));
    assert_eq!(trusts_loopback(Some(path), Some("10.0.0.1")), Ok(false));
    let error = trusts_loopback(None, Some("nginx")).expect_err("must be refused");
    assert!(error.starts_with("--trusted-proxies: \"nginx\""), "{error}");
}

#[test]
fn an_unknown_key_is_reported_with_its_line() {
    let dir = tempfile::tempdir().expect("temp dir");
    let path = dir.path().join("duet.toml");
    std::fs::write(&path, "http = \"127.0.0.1:1\"\nhtpp = 3\n").expect("write");
    let error = resolve(ServeArgs {
        config: Some(path),
        ..Default::default()
    })
    .err();
    let error = error.expect("must be refused");
    assert!(
        error.contains("htpp") && error.contains("line 2"),
        "{error}"
    );
}

#[test]
fn errors_for_invalid_values_name_the_option() {
    let args = ServeArgs {
        http: Some("nonsense".into()),
        ..Default::default()
    };
    assert!(resolve(args).err().expect("refused").contains("--http"));
    for node_id in [0, NODE_ID_MAX + 1, u64::MAX] {
        let args = ServeArgs {
            node_id: Some(node_id),
            ..Default::default()
        };
        assert!(resolve(args).err().expect("refused").contains("--node-id"));
    }
}

#[test]
fn log_limits_have_minimum_values() {
    let config = resolve(ServeArgs::default()).expect("resolves");
    assert_eq!(config.retention, raft::Retention::default());
    let args = |[snapshot, entries, bytes, rate]: [u64; 4]| ServeArgs {
        snapshot_log_bytes: Some(snapshot),
        log_keep_entries: Some(entries),
        log_keep_bytes: Some(bytes),
        log_catch_up_bytes: Some(0),
        snapshot_bytes_per_second: Some(rate),
        ..Default::default()
    };
    let least = [
        limits::SNAPSHOT_LOG_BYTES_MIN,
        limits::LOG_KEEP_ENTRIES_MIN,
        limits::LOG_KEEP_BYTES_MIN,
        limits::SNAPSHOT_SEND_BYTES_PER_SECOND_MIN,
    ];
    let [snapshot_log_bytes, keep_entries, keep_bytes, rate] = least;
    let config = resolve(args(least));
    let wanted = raft::Retention {
        snapshot_log_bytes,
        keep_entries,
        keep_bytes,
        catch_up_bytes: 0,
        snapshot_bytes_per_second: rate,
    };
    assert_eq!(config.expect("resolves").retention, wanted);
    let options = [
        "--snapshot-log-bytes",
        "--log-keep-entries",
        "--log-keep-bytes",
        "--snapshot-bytes-per-second",
    ];
    for (at, option) in options.iter().enumerate() {
        let mut given = least;
        given[at] -= 1;
        let error = resolve(args(given)).err().expect("refused");
        assert!(error.contains(option), "{error}");
    }
}

#[test]
fn tls_files_must_exist_and_be_complete() {
    let dir = tempfile::tempdir().expect("temp dir");
    let file = dir.path().join("a.pem");
    std::fs::write(&file, "PEM").expect("write");
    let refused = |args| resolve(args).err().expect("must be refused");
    let http = ServeArgs {
        http_tls_cert: Some(file.clone()),
        ..Default::default()
    };
    assert!(refused(http.clone()).contains("--http-tls-key"));
    let rpc = ServeArgs {
        rpc_tls_cert: Some(file.clone()),
        rpc_tls_key: Some(file.clone()),
        ..Default::default()
    };
    assert!(refused(rpc).contains("--rpc-tls-ca"));
    let missing = ServeArgs {
        http_tls_key: Some(dir.path().join("gone.pem")),
        ..http.clone()
    };
    let text = refused(missing);
    assert!(
        text.contains("--http-tls-key") && text.contains("gone.pem"),
        "{text}"
    );
    let whole = ServeArgs {
        http_tls_key: Some(file),
        ..http
    };
    let config = resolve(whole.clone()).expect("resolves");
    assert!(config.http_tls.is_some() && config.rpc_tls.is_none());
    let plain = ServeArgs {
        advertise_http: Some("http://db1:8080".into()),
        ..whole
    };
    assert!(refused(plain).contains("--advertise-http"));
}
