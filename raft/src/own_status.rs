//! The status that this node reports about itself to other nodes.

use std::sync::Arc;

use tokio::sync::{Notify, watch};
use types::ids::LogIndex;

use crate::clock::Clock;
use crate::consensus::{Core, committed_index, read_metrics};
use crate::disk::Disk;
use crate::log_store::LogHandle;
use crate::members::Members;
use crate::network::peers::Peers;
use crate::report::{Report, one_line};
use crate::rpc::messages::{StatusRequest, StatusResponse};
use crate::state_machine::StateStore;
use crate::tls::Certificates;
use crate::transfer::LeaderTransfers;
use crate::type_config::Member;

/// The parts of this node from which its status is read.
pub(crate) struct OwnStatus {
    pub core: Core,
    pub store: Arc<StateStore>,
    pub member: Member,
    pub members: Members,
    pub peers: Peers,
    pub disk: watch::Receiver<Disk>,
    pub log: LogHandle,
    pub certificates: watch::Receiver<Certificates>,
    pub files_complete_at: Option<watch::Receiver<LogIndex>>,
    /// Tells that the leader waits for `files_complete_at` to advance.
    pub files_wanted: Notify,
    pub report: watch::Receiver<Report>,
    pub clock: Arc<Clock>,
    pub transfers: Arc<LeaderTransfers>,
}

impl OwnStatus {
    /// Reads the current status.
    pub fn read(&self, request: StatusRequest) -> StatusResponse {
        if request.wants_files {
            self.files_wanted.notify_one();
        }
        let applied = self.store.applied().index();
        let disk = *self.disk.borrow();
        let certificates = self.certificates.borrow().clone();
        let leads_quorum = Some(self.members.has_quorum());
        let rejections = self.peers.failures().rejections();
        let log_write_ms = self.log.current_write_duration().as_millis();
        let files_complete_at = self.files_complete_at.as_ref();
        read_metrics(&self.core, |metrics| StatusResponse {
            term: metrics.current_term,
            leader: metrics.current_leader.unwrap_or(0),
            candidate: metrics.state.is_candidate(),
            last_log_index: metrics.last_log_index.unwrap_or(0),
            applied,
            committed: committed_index(metrics).max(applied),
            snapshot_index: metrics.snapshot.map_or(0, |log_id| log_id.index),
            version: self.member.version.clone(),
            draining: self.transfers.is_draining(),
            wall_time: self.clock.wall(),
            disk_free_bytes: disk.free_bytes,
            disk_full: disk.full,
            digest: request
                .digest_at
                .and_then(|index| self.store.digest_at(index)),
            apply_version: self.member.apply_version,
            disk_reserve_bytes: disk.reserve_bytes,
            certificate_expires_in_s: certificates.expire_in_s(self.clock.wall()),
            certificate_refused: certificates.refusal().is_some(),
            certificate_refusal: certificates.refusal().map(one_line),
            log_write_ms: log_write_ms.try_into().unwrap_or(u64::MAX),
            files_complete_at: files_complete_at.map(|index| *index.borrow()),
            report: Some(self.report.borrow().clone()),
            purged_index: metrics.purged.map_or(0, |log_id| log_id.index),
            leads_quorum,
            rejections,
            snapshot_transfer: self.store.snapshots().progress(),
        })
    }
}
