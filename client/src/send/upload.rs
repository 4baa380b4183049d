//! Sends a form with a stream.

use reqwest::multipart::Form;
use serde::de::DeserializeOwned;

use super::refusal::Refusal;
use super::{Attempt, AttemptError, Call, Sender, attempt, give_up};
use crate::{Answer, Error};

impl Sender {
    /// Sends a request with a form as its body to the preferred node. Never repeats it, because the
    /// content of a file can be a stream, which exists only once.
    pub async fn upload<T: DeserializeOwned>(
        &self,
        call: Call<'_>,
        form: Form,
    ) -> Result<Answer<T>, Error> {
        let left = call
            .options
            .timeout
            .unwrap_or(self.settings.request_timeout);
        let token = self.token().await?;
        let node = self.nodes.preferred();
        let request = self.request(node.url(), &call, Some(&token), left);
        match attempt(&node, request.multipart(form), left, true).await {
            Some(Attempt::Answered(answer)) => Ok(answer),
            Some(Attempt::Refused(Refusal { error, .. }) | Attempt::TokenExpired(error)) => {
                Err(Error::Refused(Box::new(error)))
            }
            Some(Attempt::NotHappened(failure)) => Err(give_up(Some(failure), false, Vec::new())),
            Some(Attempt::MaybeHappened(failure)) => Err(failure.into_unknown()),
            None => Err(AttemptError::hung(&node).into_unknown()),
        }
    }
}
