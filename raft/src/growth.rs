//! Tells which envelopes make the state larger. Those are refused while too many disks are full;
//! see `docs/adr/0003-disk-full.md`.

use std::collections::BTreeSet;

use storage::keys::Kind;
use types::command::{Change, Command, CommandKind, Envelope, ExpectationKind, Write};

/// Returns true if applying the envelope makes the state larger.
///
/// Rows, index entries, new and redriven messages, steps and signals count as growth, and so do new
/// namespaces, tables, indexes, sequences, topics, users and grants. These do not count, because
/// they free space or keep the cluster running: deletes with their messages, range deletes, updates
/// of catalog records, the settings of users, claims, acks, waits and cancels, and the registration
/// of a node. The pieces of a staged envelope do not count either; the code that stages it must ask
/// about their contents.
pub fn grows(envelope: &Envelope) -> bool {
    let kinds = || envelope.commands.iter().filter_map(kind);
    if kinds().any(|kind| matches!(kind, CommandKind::RegisterNode(_))) {
        return false;
    }
    let absent: BTreeSet<&[u8]> = envelope
        .expectations
        .iter()
        .filter(|expectation| expectation.kind == i32::from(ExpectationKind::Absent))
        .map(|expectation| expectation.key.as_ref())
        .collect();
    kinds().any(|kind| match kind {
        CommandKind::Write(write) => write_grows(write, &absent),
        CommandKind::JobStep(step) => !step.entries.is_empty(),
        CommandKind::Publish(_)
        | CommandKind::Redrive(_)
        | CommandKind::StoreStep(_)
        | CommandKind::CatchUp(_)
        | CommandKind::Spawn(_) => true,
        CommandKind::Notify(notify) => notify.signal.is_some(),
        _ => false,
    })
}

fn kind(command: &Command) -> Option<&CommandKind> {
    command.kind.as_ref()
}

fn write_grows(write: &Write, absent: &BTreeSet<&[u8]>) -> bool {
    let puts = write.changes.iter().filter(|change| change.after.is_some());
    puts.into_iter()
        .any(|Change { key, .. }| match Kind::of(key) {
            Some(Kind::Row | Kind::Index | Kind::UniqueIndex | Kind::Search | Kind::FileUse) => {
                true
            }
            Some(
                Kind::Namespace
                | Kind::TableName
                | Kind::TopicName
                | Kind::IndexName
                | Kind::Sequence
                | Kind::Grant
                | Kind::User,
            ) => absent.contains(key.as_ref()),
            _ => false,
        })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use storage::keys::{catalog, rows};
    use types::command::{
        Ack, Audit, BuiltEntry, ClearTopic, DeleteRange, Expectation, JobStep, RegisterNode,
    };

    use super::*;

    fn envelope(kinds: Vec<CommandKind>, expectations: Vec<Expectation>) -> Envelope {
        Envelope {
            commands: kinds.into_iter().map(Command::from).collect(),
            expectations,
            ..Envelope::default()
        }
    }

    fn change(key: Vec<u8>, after: Option<&'static [u8]>) -> CommandKind {
        CommandKind::Write(Write {
            changes: vec![Change {
                key: key.into(),
                after: after.map(Bytes::from_static),
                event: None,
            }],
            ..Write::default()
        })
    }

    #[test]
    fn rows_and_new_names_are_growth_and_deletes_are_not() {
        let row = || rows::table_prefix(7);
        let name = || catalog::table_name(1, "t");
        let put = |key| envelope(vec![change(key, Some(b"v"))], vec![]);
        assert!(grows(&put(row().into())), "an insert or update");
        let delete = change(row().into(), None);
        assert!(!grows(&envelope(vec![delete.clone()], vec![])), "a delete");
        let mixed = vec![delete, change(row().into(), Some(b"v"))];
        assert!(grows(&envelope(mixed, vec![])), "a transaction with both");
        let created = vec![Expectation::absent(name())];
        let create = envelope(vec![change(name().into(), Some(b"v"))], created);
        assert!(grows(&create), "CREATE TABLE");
        // DROP TOPIC and SET RETENTION change existing records.
        assert!(
            !grows(&put(catalog::topic(1).into())),
            "ALTER TOPIC SET RETENTION"
        );
        assert!(!grows(&put(catalog::user("u").into())), "ALTER USER");
        for key in [catalog::user_settings("u"), catalog::dropped_user("u")] {
            let new = vec![Expectation::absent(key.clone())];
            let written = envelope(vec![change(key.into(), Some(b"v"))], new);
            assert!(!grows(&written), "NOLOGIN and DROP USER");
        }
        let dropped = CommandKind::Write(Write {
            delete_ranges: vec![DeleteRange::default()],
            ..Write::default()
        });
        assert!(!grows(&envelope(vec![dropped], vec![])), "DROP TABLE");
        let others = vec![
            CommandKind::Ack(Ack::default()),
            CommandKind::ClearTopic(ClearTopic::default()),
            CommandKind::Audit(Audit::default()),
        ];
        assert!(!grows(&envelope(others, vec![])));
        let step = |entries| {
            CommandKind::JobStep(JobStep {
                entries,
                ..JobStep::default()
            })
        };
        assert!(!grows(&envelope(vec![step(vec![])], vec![])), "a job ends");
        let fills = step(vec![BuiltEntry::default()]);
        assert!(grows(&envelope(vec![fills], vec![])), "an index is built");
        let founding = vec![
            CommandKind::RegisterNode(RegisterNode::default()),
            change(catalog::user("root").into(), Some(b"v")),
        ];
        let new = vec![Expectation::absent(catalog::user("root"))];
        assert!(!grows(&envelope(founding, new)), "a cluster is founded");
    }
}
