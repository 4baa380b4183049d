//! Leases a consumer's next messages in the commit that acknowledges its last ones.
//!
//! The claim is the last command of that envelope, so a refused acknowledgement leases nothing. The
//! commit never fails because of the claim: a consumer without messages asks for them as usual.

use std::sync::Arc;

use api::encoded::EncodedJson;
use api::sql::NextMessages;
use prost::Message;
use sql::Spill;
use types::Result;
use types::command::{Claim, CommandKind, Envelope};
use types::ids::LogIndex;
use types::outcome::Outcome;
use types::schema::Topic;

use super::claim::Outlook;
use super::consume::{lease_ms, limit};
use super::grants::Claimed;
use super::release::Held;
use super::render::Format;
use super::wire::{ClaimRequest, Start};
use super::{TopicService, check_name};
use crate::limits::ENVELOPE_MAX_BYTES;
use crate::requests::call::{Call, CallFailure};

/// Returns the claim for the field `next` of a request, without a topic and a group.
///
/// # Errors
/// INVALID_INPUT if a number or the length of an id is out of its bounds.
pub fn next_claim(
    next: &NextMessages,
    [claim_id, consumer_id]: [Option<String>; 2],
) -> Result<ClaimRequest> {
    if let Some(id) = &claim_id {
        check_name("claim_id", id)?;
    }
    let consumer_id = consumer_id.unwrap_or_default();
    if !consumer_id.is_empty() {
        check_name("consumer_id", &consumer_id)?;
    }
    Ok(ClaimRequest {
        topic: String::new(),
        group: String::new(),
        partition: next.partition_id,
        start: Start::Earliest,
        consumer_id,
        limit: limit(next.limit.or(Some(1)))?,
        lease_ms: lease_ms(next.lease_seconds)?,
        has_default_lease: next.lease_seconds.is_none(),
        max_bytes: None,
        id: claim_id,
        abandoned: Vec::new(),
    })
}

impl TopicService {
    /// Proposes an envelope after the plans in `spill`, with a claim like `next` if it ends with
    /// an acknowledgement. Also returns the messages that the claim has got.
    pub async fn propose_with_next(
        &self,
        spill: Option<Box<Spill>>,
        mut envelope: Envelope,
        next: Option<&ClaimRequest>,
        call: &Call,
        confirm: impl FnOnce() -> Result<()>,
    ) -> Result<(LogIndex, Outcome, Option<Claimed>), CallFailure> {
        let caller = call.caller()?;
        let added = match (next, &spill) {
            (Some(next), None) => self.add_claim(&mut envelope, next, &caller.user)?,
            _ => None,
        };
        let Some((topic, claim)) = added else {
            let proposed =
                self.consensus
                    .propose_after(spill, envelope, call.deadline.at(), confirm);
            let (index, outcome) = proposed.await?;
            return Ok((index, outcome, None));
        };
        confirm()?;
        let (index, outcome, won) = self
            .propose_claim(&claim, envelope, call.deadline.at())
            .await?;
        // If the caller may not see the messages, its next consume says so.
        let claimed = won
            .zip(next)
            .and_then(|(won, next)| self.claimed(caller, (&topic, next), won).ok());
        Ok((index, outcome, claimed))
    }

    fn add_claim(
        &self,
        envelope: &mut Envelope,
        next: &ClaimRequest,
        user: &str,
    ) -> Result<Option<(Arc<Topic>, Claim)>> {
        // A later command could drop the topic or the group.
        let last = envelope.commands.last();
        let Some(CommandKind::Ack(ack)) = last.and_then(|command| command.kind.as_ref()) else {
            return Ok(None);
        };
        let view = self.consensus.local_view();
        let topic = self.catalog.topic_by_id(&*view.state, ack.topic_id);
        let Some(topic) = self.consensus.stored(topic)? else {
            return Ok(None);
        };
        let request = ClaimRequest {
            group: ack.group.clone(),
            ..next.clone()
        };
        let (claim, outlook) = self.plan_claim(&view, &topic.record, (&request, user))?;
        // Apply can refuse a claim that has to set a position. Otherwise claim even if nothing is
        // ready, because the acknowledgement or an entry in flight may change that.
        if matches!(outlook, Outlook::NoPosition) {
            return Ok(None);
        }
        envelope
            .commands
            .push(CommandKind::Claim(claim.clone()).into());
        // The outcome of a staged envelope would not contain the grant.
        if envelope.encoded_len() > ENVELOPE_MAX_BYTES {
            envelope.commands.pop();
            return Ok(None);
        }
        Ok(Some((topic.record, claim)))
    }

    /// Returns the messages that were leased for `next`, with their lease, and with the types of
    /// their columns for the user `types_for`. Releases them if they cannot be read, or need more
    /// than `room` bytes.
    pub fn next_messages(
        &self,
        Claimed { reply, held }: Claimed,
        (next, types_for): (&NextMessages, Option<&str>),
        room: usize,
    ) -> Option<(EncodedJson, Held)> {
        let (view, held) = (self.consensus.local_view(), held?);
        let topic = self.topic_by_id(&view, held.lease.topic_id, "").ok()?;
        let format = Format {
            payload: next.payload_format.unwrap_or_default(),
            types_for,
        };
        let granted = (reply.grant?, &held.lease);
        let messages = self.read_granted((view, topic), granted, format).ok()?;
        (messages.get().len() <= room).then_some((messages, held))
    }
}
