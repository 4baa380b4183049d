//! Chooses the type that a client sees for a JSON column. The catalog says `json`. Without the
//! setting `json_as_json`, results say `jsonb`, because programs for earlier releases may decode
//! only this type. The SQL service names the further types of `json_as_json = all`.

use pgwire::api::Type;
use service::sql::Described;
use types::{Feature, Result};

use super::Session;
use crate::results::ResultRows;
use crate::session_state::SessionState;

/// Changes the types of a result's columns to those that the client is told.
pub(super) fn tell<'a>(state: &mut SessionState, types: impl Iterator<Item = &'a mut Option<u32>>) {
    for of in types.filter(|of| **of == Some(Type::JSON.oid())) {
        if !state.chosen.settings.has_json_as_json() {
            *of = Some(Type::JSONB.oid());
            state.was_told_jsonb = true;
        }
    }
}

impl Session {
    /// Refuses `json_as_json = all` while the leader may be of a release that would ignore it.
    pub(super) fn check_json(&self, state: &SessionState) -> Result<()> {
        let is_all = state.chosen.settings.has_exact_types();
        match is_all.then(|| self.client.admission.node()).flatten() {
            Some(edge) => {
                (edge.dispatcher.sql()).require(Feature::JsonAsJsonAll, "json_as_json = all")
            }
            None => Ok(()),
        }
    }

    /// Returns a description with the types that the client is told.
    pub async fn for_client(&self, mut described: Described) -> Described {
        let mut state = self.state.lock().await;
        tell(&mut state, described.pg_types.iter_mut());
        described
    }

    /// Chooses the types for COPY TO, which does not name them. A client takes them from a
    /// description if it has received one, and otherwise from the catalog.
    pub async fn choose_copied_types(&self, rows: &mut ResultRows) {
        let mut state = self.state.lock().await;
        if state.was_told_jsonb {
            tell(&mut state, rows.pg_types());
        }
    }
}
