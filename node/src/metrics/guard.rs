//! Metrics about full disks and differing replicas.

use raft::Raft;

use super::text::{Family, Text};

pub const INCONSISTENCIES: Family = Family::counter(
    "duet_storage_inconsistencies_total",
    "Requests and background steps that failed because stored records disagree.",
);
const DISK_FULL: Family = Family::gauge(
    "duet_disk_full",
    "1 while the free space on the data directory's file system is below the reserve.",
);
const GROWTH_REFUSED: Family = Family::gauge(
    "duet_growth_refused",
    "1 while this leader refuses writes that need space, because too many disks are full.",
);
const DIFFERING: Family = Family::gauge(
    "duet_digest_differing_members",
    "Members whose state differed from the leader's in the last comparison; reported by the leader \
     only.",
);
const COMPARED: Family = Family::gauge(
    "duet_digest_compared_index",
    "Log index of the leader's last comparison of the members' states; 0 if there was none.",
);

/// Writes the metrics about the disk reserve and the comparison of replicas.
pub fn render(text: &mut Text, raft: &Raft) {
    let (differing, compared) = raft.differing_members();
    text.one(&DISK_FULL, u64::from(raft.disk().full));
    text.one(&GROWTH_REFUSED, u64::from(raft.growth_refused()));
    text.one(&DIFFERING, differing);
    text.one(&COMPARED, compared);
}
