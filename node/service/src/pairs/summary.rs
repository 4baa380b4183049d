//! The part of a state that two runs with the same effect have in common.
//!
//! It lacks versions and the order of messages, because apply may put two plans in either order.

use std::collections::BTreeSet;

use storage::keys::{Kind, meta};
use storage::{Direction, KeyRange, Read};
use types::ids::Version;

use super::database::Reply;

#[derive(Debug, PartialEq)]
pub struct Summary(BTreeSet<(Kind, Vec<u8>, Vec<u8>)>, Vec<Reply>);

impl Summary {
    /// `later` are the replies to the writes and consumers after the pair.
    pub fn of(state: &dyn Read, later: &[Reply]) -> Summary {
        let mut records = BTreeSet::new();
        for kind in Kind::ALL {
            for pair in state.scan(&KeyRange::prefix(&kind.prefix()), Direction::Forward) {
                let (key, stored) = pair.unwrap();
                let Some(mut record) = comparable(kind, key, &stored) else {
                    continue;
                };
                // Equal messages count separately.
                while records.contains(&record) {
                    record.2.push(b'+');
                }
                records.insert(record);
            }
        }
        Summary(records, later.to_vec())
    }

    pub fn difference(&self, other: &Summary) -> String {
        let shown = |(kind, key, value): &(Kind, Vec<u8>, Vec<u8>)| {
            let value = &value[..value.len().min(120)];
            format!(
                "{kind:?} {} = {}",
                key[3..].escape_ascii(),
                value.escape_ascii()
            )
        };
        let only = |a: &Summary, b: &Summary| -> Vec<String> {
            let replies = a.1.iter().zip(&b.1).filter(|(a, b)| a != b);
            let replies = replies.map(|(reply, _)| format!("later {reply:?}"));
            a.0.difference(&b.0)
                .map(shown)
                .take(4)
                .chain(replies)
                .collect()
        };
        let (has, lacks) = (only(self, other).join(", "), only(other, self).join(", "));
        format!("has [{has}], lacks [{lacks}]")
    }
}

fn is_setting(key: &[u8]) -> bool {
    [
        meta::default_isolation(),
        meta::json_as_json(),
        meta::user_log_bytes(),
        meta::user_statements(),
        meta::allowed_statement(""),
    ]
    .iter()
    .any(|setting| key.starts_with(setting))
}

fn comparable(kind: Kind, key: Vec<u8>, stored: &[u8]) -> Option<(Kind, Vec<u8>, Vec<u8>)> {
    use Kind::*;
    let value = match kind {
        // The ids of places are random.
        Meta if key == meta::files_to() => {
            let setting = types::files_to::FilesTo::from_bytes(&stored[Version::LEN..]).unwrap();
            let urls: Vec<_> = setting.places.iter().map(|place| &place.url).collect();
            format!("{} of {urls:?}", setting.current).into_bytes()
        }
        Meta if !is_setting(&key) => return None,
        // The key has a log index. The checker covers it.
        Counter if key.starts_with(&storage::keys::catalog::deleted_copy(&[])) => return None,
        Meta | Counter | Namespace | Table | TableName | TableVersion | Topic | TopicName
        | User | UserSettings | IndexName | Sequence | SequencePosition | File | Grant | Type
        | Row | Index | UniqueIndex | RowTime | MessageLimit | Cron | CronTime | Queue
        | ByteLimit | Search | Posting | Pending => stored[Version::LEN..].to_vec(),
        // A step counts the rows of its snapshot.
        Job => {
            let job: types::job::Job = serde_json::from_slice(&stored[Version::LEN..]).unwrap();
            format!("{} {:?}", job.statement, job.state).into_bytes()
        }
        Schedule | ChangeLog | MessageCount | Group | LastDrop => Vec::new(),
        Message => {
            // The key of a partition ends before the offset.
            let partition = key[..key.len() - size_of::<u64>()].to_vec();
            return Some((kind, partition, content(&key, stored).into_bytes()));
        }
        // The checker and the consumers cover these.
        Node | NodeNonce | Audit | Change | LastChange | Tail | DeadLetter | JobCopy | Cursor
        | Segment | Lease | Deadline | LeaseEnd | QueueIndex | Step | Cancel | Idempotency
        | IdempotencyAge | Staged | BulkAudit | UserBytes | Delivery | FileUse | FileMove
        | FileCopy | FileGarbage | Child => {
            return None;
        }
    };
    Some((kind, key, value))
}

/// Returns a message without its place in the log and in its partition.
pub fn content(key: &[u8], stored: &[u8]) -> String {
    let message = topics::message::decode(key, stored).unwrap();
    let [before, after] = [message.before, message.after].map(Option::unwrap_or_default);
    format!(
        "{:?} {} {} {} {} {}",
        message.op,
        message.table_id,
        message.user,
        message.key,
        before.escape_ascii(),
        after.escape_ascii()
    )
}
