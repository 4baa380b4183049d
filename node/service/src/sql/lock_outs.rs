//! Ends the statements, responses, transactions and advisory locks of users who are locked out. One
//! task does this for the whole node, so that a statement does not have to watch its user. It also
//! frees stalled responses.

use std::time::Duration;

use storage::keys::Kind;

use super::SqlService;

impl SqlService {
    /// Runs until the node stops.
    pub(crate) async fn end_locked_out(&self) {
        let all_settings = vec![Kind::UserSettings.prefix()];
        let settings = self.consensus.raft().key_watch(all_settings);
        let mut leadership = self.consensus.leadership_watch();
        let mut seconds = tokio::time::interval(Duration::from_secs(1));
        loop {
            tokio::select! {
                _ = seconds.tick() => {
                    self.responses.end_stalled();
                    continue;
                }
                () = settings.changed() => {}
                changed = leadership.changed() => match changed {
                    Ok(()) => continue,
                    Err(_) => return,
                },
            }
            let view = self.consensus.local_view();
            let is_locked_out = |user: &str| {
                let found = self.accounts.is_locked_out(&*view.state, user);
                found.unwrap_or(true)
            };
            self.activity.end_locked_out(is_locked_out);
            self.responses.end_locked_out();
            self.open.end_locked_out(is_locked_out);
            self.sessions.end_locked_out(is_locked_out);
        }
    }
}
