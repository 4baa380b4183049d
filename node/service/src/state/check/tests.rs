//! Damages a state that has every kind of record, and expects the checker to report it.

pub(crate) mod rich;

use std::sync::Arc;

use storage::check::under;
use storage::keys::history::HistoryKeys;
use storage::keys::schedules::ScheduleKeys;
use storage::keys::{Kind, catalog, topics as topic_keys};
use storage::{Batch, KeyRange, Pair, Read, Snapshot};
use types::command::AuditSection;
use types::ids::Version;
use types::limits::CHECK_VIOLATIONS_MAX;

use self::rich::rich_state;

/// Returns the violations after a change of the state.
fn after(sound: &Arc<dyn Snapshot>, damage: impl FnOnce(&mut Batch)) -> Vec<String> {
    let mut damaged = Batch::new(Arc::clone(sound));
    damage(&mut damaged);
    super::state(Arc::new(damaged)).unwrap()
}

fn records(state: &dyn Read, kind: Kind) -> Vec<Pair> {
    under(state, &kind.prefix()).map(Result::unwrap).collect()
}

/// Replaces the value of each record in turn, or removes it for `None`. `damage` gets the value and
/// that of the next record of its kind. Returns the kinds for which a change was not reported.
fn unnoticed(damage: impl Fn(&[u8], &[u8]) -> Option<Vec<u8>>) -> Vec<Kind> {
    let sound = rich_state();
    let mut missed = Vec::new();
    for kind in Kind::ALL {
        let mut all = records(&*sound, kind);
        // A scheduled message can have any writer, or none.
        all.retain(|(key, _)| ScheduleKeys::split_writer(key).is_none());
        assert!(!all.is_empty(), "the rich state needs a record of {kind:?}");
        // There are many lines in the audit log, and they are all alike.
        let count = if kind == Kind::Audit { 1 } else { all.len() };
        for ((key, value), (_, next)) in all.iter().zip(all.iter().cycle().skip(1)).take(count) {
            let damaged = damage(value, next);
            let is_changed = damaged.as_ref() != Some(value);
            let store = |batch: &mut Batch| match damaged {
                Some(value) => batch.put(key.clone(), value),
                None => batch.delete(key.clone()),
            };
            if is_changed && after(&sound, store).is_empty() {
                println!("not reported: {kind:?} {}", key.escape_ascii());
                missed.push(kind);
            }
        }
    }
    missed.dedup();
    missed
}

#[test]
fn the_rich_state_is_sound() {
    assert_eq!(after(&rich_state(), |_| {}), [""; 0]);
}

#[test]
fn a_missing_record_is_reported_unless_nothing_refers_to_it() {
    use Kind::*;
    // The job is a load without rows. Two keys of the kind Child only say where to search.
    // A dead job without its head has ended, and its letter and listing are removed later.
    let alone = [
        Meta,
        Audit,
        Job,
        SequencePosition,
        Grant,
        MessageLimit,
        MessageCount,
        Step,
        Staged,
        BulkAudit,
        UserSettings,
        LastDrop,
        Child,
        FileGarbage,
    ];
    assert_eq!(unnoticed(|_, _| None), alone);
}

#[test]
fn a_value_that_is_cut_off_is_reported() {
    let missed = unnoticed(|value, _| Some(value[..value.len().saturating_sub(1)].to_vec()));
    // Nobody reads the value of a row's time, and apply rejects an envelope with a damaged piece.
    assert_eq!(missed, [Kind::RowTime, Kind::Staged]);
}

#[test]
fn a_record_with_the_value_of_another_one_is_reported() {
    let missed = unnoticed(|value, other| {
        let content = |value| Version::split(value).map(|(_, content)| content);
        let is_alike = content(value).is_some() && content(value) == content(other);
        Some(if is_alike { value } else { other }.to_vec())
    });
    // A counter may be ahead of its ids, and any line can be in the audit log. The time of a
    // scheduled message and that of a delay are in their keys.
    use Kind::*;
    assert_eq!(missed, [Counter, Audit, Schedule, QueueIndex]);
}

#[test]
fn every_kind_has_a_rule_and_a_limit_on_its_violations() {
    let sound = rich_state();
    for kind in Kind::ALL {
        let found = after(&sound, |batch| {
            for number in 0..=CHECK_VIOLATIONS_MAX as u8 {
                batch.put(
                    [kind.prefix(), vec![0xff, number].into()].concat(),
                    Vec::new(),
                );
            }
        });
        let count = |start: String| found.iter().filter(|text| text.starts_with(&start)).count();
        // A sound record that sums up the damaged ones can be reported too.
        let (all, added) = (count(format!("{kind:?} ")), count(format!("{kind:?} ff")));
        assert_eq!(all, CHECK_VIOLATIONS_MAX, "{kind:?}: {found:#?}");
        assert!(added + 1 >= all, "{kind:?}: {found:#?}");
    }
}

/// The definitions become stricter than the rows, as if a statement had not looked at them.
#[test]
fn rows_that_violate_their_definition_are_reported() {
    let sound = rich_state();
    for (lax, strict, violation) in [
        (
            r#""nullable":true"#,
            r#""nullable":false"#,
            "contains null values",
        ),
        (
            r#"> 1","not_valid":true"#,
            r#"> 1""#,
            "violates check constraint",
        ),
        (
            r#""NoAction","not_valid":true"#,
            r#""NoAction""#,
            "violates foreign key",
        ),
        ("VALUE > 0", "VALUE > 9", "for domain"),
        ("lower(", "upper(", "index by_name lacks the row"),
        (
            "lower(",
            "upper(",
            "index by_name has an entry for other values",
        ),
        (
            "lower(name",
            "lower(gone",
            "the index \"by_name\" is invalid",
        ),
        (
            r#""label":"low""#,
            r#""label":"small""#,
            "outdated copy of type",
        ),
    ] {
        let found = after(&sound, |batch| {
            for (key, value) in records(&*sound, Kind::Table) {
                let (version, json) = value.split_at(Version::LEN);
                let json = str::from_utf8(json).unwrap().replace(lax, strict);
                batch.put(key, [version, json.as_bytes()].concat());
            }
        });
        let is_reported = found.iter().any(|text| text.contains(violation));
        assert!(is_reported, "{strict}: {found:#?}");
    }
}

#[test]
fn a_posting_without_its_lexeme_is_reported() {
    let sound = rich_state();
    let (key, version) = records(&*sound, Kind::Posting).remove(0);
    let found = after(&sound, |batch| batch.put([key, vec![1]].concat(), version));
    assert!(
        matches!(&found[..], [only] if only.starts_with("Posting")),
        "{found:#?}"
    );
}

#[test]
fn a_trigger_whose_copy_differs_from_its_function_is_reported() {
    let sound = rich_state();
    let found = after(&sound, |batch| {
        for (key, value) in records(&*sound, Kind::Table) {
            let (version, json) = value.split_at(Version::LEN);
            let json = str::from_utf8(json).unwrap().replace("BEGIN", "begin");
            batch.put(key, [version, json.as_bytes()].concat());
        }
    });
    let is_reported = |text: &String| text.contains("trigger kept");
    assert!(found.iter().any(is_reported), "{found:#?}");
}

#[test]
fn a_policy_that_names_missing_objects_is_reported() {
    let sound = rich_state();
    for (known, missing, violation) in [
        (r#"[["\""#, r#"[["\"9"#, "a column that"),
        (
            r#""subquery":{"table_id":"#,
            r#""subquery":{"table_id":9"#,
            "reads table 9",
        ),
        (r#"{"user":"ann"}"#, r#"{"user":"bob"}"#, "names user bob"),
    ] {
        let found = after(&sound, |batch| {
            for (key, value) in records(&*sound, Kind::Table) {
                let (version, json) = value.split_at(Version::LEN);
                let json = str::from_utf8(json).unwrap().replace(known, missing);
                batch.put(key, [version, json.as_bytes()].concat());
            }
        });
        let is_reported = |text: &String| text.contains("policy known") && text.contains(violation);
        assert!(found.iter().any(is_reported), "{missing}: {found:#?}");
    }
}

#[test]
fn an_audit_line_is_reported_if_the_retention_of_its_own_section_has_passed_it() {
    let found = after(&rich_state(), |batch| {
        let last = [&Version::default().to_bytes()[..], &1_000_u64.to_be_bytes()].concat();
        batch.put(catalog::audit_removed(AuditSection::ExecuteAs), last);
    });
    assert_eq!(found.len(), 1, "{found:#?}");
    assert!(found[0].starts_with("BulkAudit 01"), "{found:#?}");
}

#[test]
fn an_empty_writer_of_a_scheduled_message_is_reported() {
    let sound = rich_state();
    let found = after(&sound, |batch| {
        for (key, value) in records(&*sound, Kind::Schedule) {
            if ScheduleKeys::split_writer(&key).is_some() {
                batch.put(key, value[..Version::LEN].to_vec());
            }
        }
    });
    assert_eq!(found.len(), 2, "{found:#?}");
    assert!(found[0].ends_with("has an invalid writer"), "{found:#?}");
}

#[test]
fn rows_that_drop_user_has_left_are_reported() {
    let found = after(&rich_state(), |batch| {
        let dropped = [&Version::end_of(u64::MAX).to_bytes()[..], &[0; 8]].concat();
        batch.put(catalog::dropped_user("ann"), dropped);
    });
    assert_eq!(found.len(), 1, "{found:#?}");
    assert!(found[0].ends_with("the row belongs to the dropped user \"ann\""));
}

/// No plan names these keys, so apply has to remove them with the group.
#[test]
fn steps_and_cancels_are_dropped_with_their_group_or_topic() {
    for statement in [
        "DROP CONSUMER GROUP 'agents' ON events; DROP CONSUMER GROUP 'doomed' ON events;
         DROP CONSUMER GROUP 'workers' ON events",
        "DROP TOPIC events",
    ] {
        let mut database = rich::rich_database();
        database.run(statement);
        let left = storage::keys::steps::KINDS.map(|kind| records(&*database.state(), kind).len());
        assert_eq!(left, [0, 0], "{statement}");
    }
}

/// ALTER CONSUMER GROUP beside DROP CONSUMER GROUP has left this state in earlier releases.
#[test]
fn options_without_their_group_are_reported() {
    let found = after(&rich_state(), |batch| {
        let [_options, others @ ..] = storage::keys::queues::group_prefixes(1, "workers");
        for prefix in topic_keys::group_prefixes(1, "workers")
            .iter()
            .chain(&others)
        {
            batch.delete_range(KeyRange::prefix(prefix));
        }
        batch.delete_range(KeyRange::prefix(HistoryKeys::new(1, "workers").prefix()));
        topics::groups::forget_steps(batch, &topic_keys::group(1, "workers")).unwrap();
    });
    let violation = "Queue 00000001776f726b6572730001: group \"workers\" of topic 1 has options, \
                     but no positions";
    assert_eq!(found, [violation]);
}
