use clap::{CommandFactory, Parser};

use super::error::CliError;
use super::*;

/// The program's parser without `serve`.
#[derive(Debug, Parser)]
#[command(name = "duet")]
struct Program {
    #[command(subcommand)]
    command: Command,
}

fn parse(line: &str) -> Result<Command, clap::Error> {
    let words = std::iter::once("duet").chain(line.split_whitespace());
    Program::try_parse_from(words).map(|program| program.command)
}

#[test]
fn clap_accepts_the_definitions_of_all_arguments() {
    Program::command().debug_assert();
}

#[test]
fn connection_options_work_before_and_after_a_subcommand() {
    for line in [
        "cluster --url http://a:1 --url http://b:2 --user u --password p status",
        "cluster status --url http://a:1 --url http://b:2 --user u --password p",
        "cluster status --url http://a:1,http://b:2 --user u --password p",
    ] {
        let Command::Cluster(args) = parse(line).unwrap() else {
            panic!("{line}")
        };
        let text = format!("{args:?}");
        assert!(
            text.contains(r#"urls: ["http://a:1", "http://b:2"]"#),
            "{line}: {text}"
        );
        assert!(text.contains(r#"user: Some("u")"#), "{line}: {text}");
    }
}

#[test]
fn invalid_command_lines_are_usage_errors() {
    for line in [
        "",
        "sql --format xml",
        "sql -c SELECT -f file",
        "topic",
        "topic describe",
        "topic reset t g",
        "topic reset t g --to yesterday",
        "topic tail t --from x",
        "cluster promote one",
        "cluster add",
        "cluster replace",
        "cluster replace two",
        "cluster status --watch --json",
        "demo --forever",
        "backup",
        "backup list",
        "backup prune file:///b --keep 0",
        "restore --from file:///b",
        "restore --from file:///b --data-dir /d --at yesterday",
        "restore --from file:///b --data-dir /d --as s.u",
        "restore --from file:///b --data-dir /d --table s.t --as s.u",
        "restore --from file:///b --table s.t",
        "restore --from file:///b --table s.t --namespace s --as s.u",
        "restore --from file:///b --as s.u",
        "restore --from file:///b --into s.t",
        "restore --from file:///b --data-dir /d --into s.t",
        "restore --from file:///b --namespace s --into s.t",
        "restore --from file:///b --table s.t --as s.u --into s.t",
        "restore --from file:///b --table s.t --as s.u --changed-columns",
        "backup --follow",
        "export",
        "export n.t -c SELECT",
        "export n.t --format xml",
        "import",
        "types",
        "types rust",
        "types python --vectors floats",
        "bench update",
        "bench --clients 0",
        "bench --nodes some",
    ] {
        let error = parse(line).unwrap_err();
        assert_eq!(error.exit_code(), 2, "{line}");
    }
}

#[test]
fn valid_command_lines() {
    for line in [
        "sql",
        "sql -c SELECT --format csv",
        "sql -f - --token t",
        "topic list",
        "topic describe demo.t",
        "topic tail demo.t -f -n 5 --partition 1 --format json",
        "topic tail demo.t --from earliest",
        "topic groups demo.t",
        "topic lag demo.t g",
        "topic reset demo.t g --to 2026-04-18T12:00:00Z --partition 0 --yes",
        "cluster status --json",
        "cluster members",
        "cluster add --rpc h:1 --http http://h:2 --node-id 4 --learner",
        "cluster promote 4",
        "cluster remove 4 --yes",
        "cluster replace 2 --yes",
        "cluster replace 2 4 --timeout 60 --url http://h:1",
        "cluster drain",
        "cluster drain 3",
        "cluster doctor",
        "cluster recover --data-dir /d --yes",
        "cluster status --watch",
        "cluster transfer-leader 2",
        "cluster snapshot",
        "demo --keep",
        "backup --to file:///b --url http://h:1",
        "backup --to file:///b --follow",
        "backup list file:///b --key-file k",
        "backup verify s3://b/c",
        "backup prune file:///b --keep 3 --yes",
        "restore --from file:///b --data-dir /d --backup ID --key-file k",
        "restore --from file:///b --data-dir /d --at 2026-04-18T12:00:00Z",
        "restore --from file:///b --data-dir /d --at latest",
        "restore --from file:///b --table s.t --as s.u --backup ID --url http://h:1",
        "restore --from file:///b --namespace s --as t --at latest",
        "restore --from file:///b --table s.t --into s.t --at latest --dropped-users",
        "restore --from file:///b --table s.t --into s.t --changed-columns",
        "export n.t --to f --format ndjson",
        "export -c SELECT --to f --format parquet --url http://h:1",
        "import n.t --from f --format csv",
        "import n.t --from f --format parquet",
        "types typescript",
        "types python n m.t --vectors numbers --url http://h:1",
        "bench",
        "bench insert select --clients 64 --seconds 5 --nodes leader --json",
    ] {
        parse(line).unwrap_or_else(|error| panic!("{line}: {error}"));
    }
}

#[test]
fn exit_codes() {
    assert_eq!(CliError::Usage("x".into()).exit_code(), 2);
    assert_eq!(
        CliError::Client(client::Error::Configuration("x".into())).exit_code(),
        2
    );
    let unreachable = client::Error::Unreachable { tried: Vec::new() };
    assert_eq!(CliError::Client(unreachable).exit_code(), 1);
    assert_eq!(CliError::Declined.exit_code(), 1);
}
