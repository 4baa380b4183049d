//! Writes the files of a release, with that release's binary as the tested one.

use std::fs;
use std::path::Path;

use super::{
    DATA, Form, INTERFACE, KEY, Release, SYSTEM_TABLES, WRITTEN_AT, now_seconds, run,
    system_tables, text, three_nodes, url,
};
use crate::cluster::REAL_HASHES;
use crate::{Cluster, wait};

/// Creates all files of a release from its two scripts.
pub async fn record(release: &Release) {
    let interface = release.interface().await;
    let has_backups = interface.contains("command duet backup");
    let lines: String = interface.into_iter().map(|name| name + "\n").collect();
    write(&release.0.join(INTERFACE), &lines);
    let tables = system_tables::describe(&Cluster::start(1).await).await;
    write(&release.0.join(SYSTEM_TABLES), &(tables.join("\n") + "\n"));

    write_data(release, has_backups).await;
    for form in [Form::Stopped]
        .into_iter()
        .chain(has_backups.then_some(Form::Backup))
    {
        let (answers, _) = release.answers(form).await;
        write(&release.0.join(form.answers()), &answers);
    }
    three_nodes::record(release).await;
}

/// Runs `write.txt` on a single node, and packs its data in every form.
async fn write_data(release: &Release, has_backups: bool) {
    let mut cluster = Cluster::start_with(1, &[REAL_HASHES]).await;
    let kept = cluster.directory().join("kept");
    fs::create_dir(&kept).expect("the temporary directory is writable");
    let place = |form: Form| kept.join(form.name());
    let (target, key) = (url(&place(Form::ArchivedLog)), kept.join(KEY));
    let encrypted = ["backup", "--to", &target, "--key-file", text(&key)];
    if has_backups {
        write(&key, &"0123456789abcdef".repeat(4));
        cluster.duet_ok(&encrypted).await;
    }

    release.run(&cluster, "write.txt").await;
    cluster.kill_all();
    let data_dir = cluster.nodes()[0].data_dir();
    run("cp", &[&"-R", &data_dir, &place(Form::Crashed)]);
    cluster.restart(&[0]).await;

    if has_backups {
        let last = cluster.root().await.sql("SELECT 1").await.index();
        let archiver = cluster.duet_command(&encrypted).arg("--follow").spawn();
        let mut archiver = archiver.expect("the tested binary starts");
        wait::until_archived(&place(Form::ArchivedLog), last).await;
        archiver.kill().await.expect("a child can be killed");
        let target = url(&place(Form::Backup));
        cluster.duet_ok(&["backup", "--to", &target]).await;
    }
    cluster.duet_ok(&["cluster", "snapshot"]).await;
    let status = cluster.nodes_mut()[0].terminate().await;
    assert!(status.success(), "{status}");
    run("cp", &[&"-R", &data_dir, &place(Form::Stopped)]);

    write(&kept.join(WRITTEN_AT), &now_seconds().to_string());
    pack(&kept, &release.0.join(DATA));
}

pub(super) fn pack(kept: &Path, archive: &Path) {
    // RocksDB's files LOG and LOG.old.* only describe the machine.
    run(
        "tar",
        &[&"-czf", &archive, &"--exclude=LOG*", &"-C", &kept, &"."],
    );
}

pub(super) fn write(path: &Path, text: &str) {
    fs::write(path, text).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
}
