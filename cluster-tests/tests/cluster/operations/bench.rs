//! The streamed answers of `cargo xtask bench`. The program itself checks the text of each answer.

use std::path::Path;

use serde_json::Value;
use tokio::process::Command;

#[tokio::test]
async fn the_benchmark_streams_answers_through_both_systems() {
    let python = std::env::var_os("DUET_BENCH_PYTHON");
    let (duet, out) = (cluster_tests::binary::duet(), tempfile::tempdir().unwrap());
    let out = out.path().join("results");
    let mut bench = Command::new(cluster_tests::binary::built("bench").unwrap());
    bench.args(["compare", "--parts", "answers", "--answers", "3"]);
    bench.args(["--tokens", "40", "--answer-rounds", "1", "--python"]);
    bench.arg(python.expect("run this test with `cargo xtask test`"));
    bench.arg("--duet").arg(duet).arg("--out").arg(&out);
    bench.arg("--dir").arg(std::env::temp_dir());
    bench.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(".."));
    let output = bench.output().await.unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");

    let results = std::fs::read(out.join("answers.json")).unwrap();
    let results: Value = serde_json::from_slice(&results).unwrap();
    for (at, subject) in ["Duet", "PostgreSQL with Redis"].into_iter().enumerate() {
        let round = &results["rounds"][at];
        assert_eq!(round["subject"], subject, "{errors}");
        assert!(round["plain"]["delay"].is_null(), "{round}");
        assert!(round["streamed"][0]["delay"].is_object(), "{round}");
    }
}
