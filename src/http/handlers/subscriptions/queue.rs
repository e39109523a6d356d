//! The operations of worker subscriptions.

use axum::response::Response;
use http::StatusCode;
use weir_subscription::api::Patience;
use weir_subscription::{FailingStream, Report, parse_take, reported, taken};

use super::{Call, no_content};
use crate::admission::body::Incoming;
use crate::request::route::QueueOperation;
use crate::response::envelope::{ControlError, response};

impl Call<'_> {
    pub(super) async fn serve_queue(
        &self,
        raw_id: &str,
        operation: QueueOperation,
        body: &mut Incoming,
    ) -> Result<Response, ControlError> {
        let client = &self.app.client;
        match operation {
            QueueOperation::Take => return self.take(&self.authorize(raw_id)?, body).await,
            QueueOperation::Report => return self.report(&self.authorize(raw_id)?, body).await,
            QueueOperation::Retry => {
                let (id, failing) = self.receive_failing(raw_id, body).await?;
                self.subscriptions.retry(client, &id, failing).await?;
            }
            QueueOperation::Skip => {
                let (id, failing) = self.receive_failing(raw_id, body).await?;
                self.subscriptions.skip(client, &id, failing).await?;
            }
        }
        Ok(no_content())
    }

    async fn take(&self, id: &str, body: &mut Incoming) -> Result<Response, ControlError> {
        let ((take, wait), _) = self.receive(body, parse_take).await?;
        let patience: Patience<'_> = Box::pin(async move {
            let _ = tokio::time::timeout(wait, self.app.shutdown.fired()).await;
        });
        let patience = (!wait.is_zero()).then_some(patience);
        let subscription = self.subscriptions.take(&self.app.client, id, take, patience).await?;
        // It may have waited across a revocation.
        self.app.check_subscribe(id)?;
        Ok(response(StatusCode::OK, &taken(&subscription)))
    }

    async fn report(&self, id: &str, body: &mut Incoming) -> Result<Response, ControlError> {
        let (mut report, mut memory) = self.receive(body, Report::parse).await?;
        if let Some(root) = self.root {
            for progress in &mut report.streams {
                progress.stream = root.name(&progress.stream)?.to_string();
            }
        }
        self.reserve_names(&mut memory, report.streams.iter().map(|progress| progress.stream.len()))?;
        let lost = self.subscriptions.report(&self.app.client, id, report).await?;
        Ok(response(StatusCode::OK, &reported(id, &lost)))
    }

    /// Operators reach the subscriptions of all roots at the top level, where streams have their full names.
    async fn receive_failing(
        &self,
        raw_id: &str,
        body: &mut Incoming,
    ) -> Result<(String, FailingStream), ControlError> {
        let id = self.any_id(raw_id)?;
        self.app.check_subscribe(&id)?;
        let (mut failing, _) = self.receive(body, FailingStream::parse).await?;
        failing.stream = failing.stream.map(|stream| self.full_name(stream)).transpose()?;
        Ok((id, failing))
    }
}
