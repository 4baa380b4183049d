//! The options for scheduled backups.

use std::time::Duration;

use super::{ConfigError, ServeArgs, bad};
use crate::backup::schedule::Schedule;
use crate::backup::seal::check as check_key;
use crate::backup::target::check as check_target;

/// Default time between two backups, in seconds.
const INTERVAL_SECONDS: u64 = 86_400;
/// Default number of backups to keep.
const KEEP: u32 = 7;

/// Returns the schedule that is set by flags and the environment, or by the file. Returns `None` if
/// the node makes no backups.
pub fn given(args: &ServeArgs, file: &ServeArgs) -> Result<Option<Schedule>, ConfigError> {
    let to = args.backup_to.as_ref().or(file.backup_to.as_ref());
    let seconds = args.backup_seconds.or(file.backup_seconds);
    let keep = args.backup_keep.or(file.backup_keep);
    let archives_log = args.backup_log.or(file.backup_log);
    // An empty environment variable counts as not set.
    let Some(to) = to.filter(|to| !to.is_empty()) else {
        return match seconds.is_some() || keep.is_some() || archives_log == Some(true) {
            true => Err(bad("the other backup options need --backup-to")),
            false => Ok(None),
        };
    };
    check_target(to).map_err(|error| bad(format!("--backup-to: {error}")))?;
    let key_file = args.backup_key_file.as_ref();
    let key_file = key_file.or(file.backup_key_file.as_ref());
    if let Some(key_file) = key_file {
        check_key(key_file).map_err(|error| bad(format!("--backup-key-file: {error}")))?;
    }
    let seconds = seconds.unwrap_or(INTERVAL_SECONDS);
    let keep = keep.unwrap_or(KEEP);
    if seconds == 0 || keep == 0 {
        return Err(bad("--backup-seconds and --backup-keep must be at least 1"));
    }
    Ok(Some(Schedule {
        to: to.clone(),
        key_file: key_file.cloned(),
        interval: Duration::from_secs(seconds),
        keep: keep as usize,
        archives_log: archives_log.unwrap_or(false),
        max_rate_mib: args.backup_max_rate_mib.or(file.backup_max_rate_mib),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(args: ServeArgs) -> Result<Option<Schedule>, String> {
        given(&args, &ServeArgs::default()).map_err(|error| error.to_string())
    }

    #[test]
    fn a_schedule_needs_only_a_target() {
        assert_eq!(of(ServeArgs::default()), Ok(None));
        let args = ServeArgs {
            backup_to: Some("s3://bucket/duet".into()),
            ..ServeArgs::default()
        };
        let schedule = of(args.clone()).unwrap().unwrap();
        assert_eq!((schedule.interval.as_secs(), schedule.keep), (86_400, 7));
        assert!(!schedule.archives_log);

        let never = ServeArgs {
            backup_seconds: Some(0),
            ..args.clone()
        };
        assert!(of(never).unwrap_err().contains("--backup-seconds"));
        for to in [None, Some("/backups".into())] {
            let args = ServeArgs {
                backup_to: to,
                backup_keep: Some(3),
                ..args.clone()
            };
            assert!(of(args).unwrap_err().contains("--backup-to"));
        }
    }
}
