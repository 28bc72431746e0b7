//! Counts the requests that fail on their route before they reach a task, as when its
//! authentication server is down. For the visitor it is the service that has failed.

use http::request::Parts;
use model::wire::traffic::RequestOutcomes;
use tokio::time::Instant;

use super::pages::Answer;
use super::{LONG_WAIT, Service};
use crate::body::Reply;

/// Counts a timeout if it is dropped after a long wait, which happens when the client leaves.
struct Passage<'a> {
    service: &'a Service,
    rule: &'a str,
    began: Option<Instant>,
}

impl Passage<'_> {
    fn count(&self, ended: RequestOutcomes) {
        let mut state = self.service.state.lock();
        state.requests += 1;
        state.outcomes.add(ended, None);
        state.routes.count(Some(self.rule), ended);
    }
}

impl Drop for Passage<'_> {
    fn drop(&mut self) {
        if self.began.is_some_and(|it| it.elapsed() >= LONG_WAIT) {
            self.count(RequestOutcomes { timeouts: 1, ..RequestOutcomes::default() });
        }
    }
}

impl Service {
    /// Runs the `guards` of the route `rule`, whose error is the response for the client.
    pub async fn pass(
        &self,
        rule: &str,
        guards: impl Future<Output = Result<(), Reply>>,
    ) -> Result<(), Reply> {
        let mut passage = Passage { service: self, rule, began: Some(Instant::now()) };
        let result = guards.await;
        passage.began = None;
        if result.as_ref().is_err_and(|it| it.status().is_server_error()) {
            passage.count(RequestOutcomes { errors: 1, ..RequestOutcomes::default() });
        }
        result
    }

    /// Counts the guards' `response` if it leaves the visitor no way in.
    pub fn note_refusal(&self, rule: &str, request: &Parts, response: &Reply) {
        let answer = Answer::of(request, response, false, None);
        if !matches!(answer, Answer::Page(_)) {
            let mut state = self.state.lock();
            let is_dead_end = state.routes.count_answer(Some(rule), answer);
            state.forbidden += u64::from(is_dead_end);
        }
    }
}
