//! Copies what has changed in a cluster to a chain of backup points.

use std::cell::RefCell;
use std::time::{Duration, SystemTime};

use tokio::time::timeout;
use weir_admin_api::cluster::Status;
use weir_admin_api::groups::Group;
use weir_admin_api::nodes::Node;
use weir_admin_api::routes;
use weir_cluster::Manifest;
use weir_cluster::points::{Chain, Draft, GroupCopy, PointError};

use super::api;
use super::backup::{self, Destination};
use super::download::Download;
use super::sources::Sources;
use crate::client::{ApiClient, ClientError};
use crate::format::duration;

/// A node that takes longer for its status is passed over.
const STATUS_TIMEOUT: Duration = Duration::from_secs(10);

/// A node that has responded, and its view of the cluster.
pub(super) struct Contact {
    pub(super) client: ApiClient,
    pub(super) status: Status,
}

impl Contact {
    /// Asks the given address, and then the nodes that an `earlier` status has named.
    pub(super) async fn find(given: &ApiClient, earlier: Option<&Status>) -> Result<Self, ClientError> {
        let error = match Self::ask(given.clone()).await {
            Err(error) if error.is_transient() => error,
            result => return result,
        };
        let Some(earlier) = earlier else { return Err(error) };
        let client_of = |node: &Node| given.for_address(&node.admin_address).ok();
        for client in earlier.nodes.iter().filter_map(client_of) {
            // An old address may have gone to another cluster.
            if let Ok(contact) = Self::ask(client).await
                && contact.status.cluster == earlier.cluster
            {
                return Ok(contact);
            }
        }
        Err(error)
    }

    async fn ask(client: ApiClient) -> Result<Self, ClientError> {
        let silent = |_| ClientError::Unreachable {
            url: client.url().to_owned(),
            cause: format!("no status within {}", duration(STATUS_TIMEOUT)),
            may_have_arrived: true,
        };
        let (_, status) = timeout(STATUS_TIMEOUT, api::get(&client, routes::GetCluster))
            .await
            .map_err(silent)??;
        Ok(Self { client, status })
    }

    pub(super) fn sources(&self) -> Sources<'_> {
        Sources::new(&self.client, self.status.answered_by, &self.status.nodes).with_long_retries()
    }

    /// Brings a chain up to date, without publishing a point. Returns the manifest for one.
    pub(super) async fn copy(&self, chain: &mut Chain) -> Result<Manifest, ClientError> {
        let mut manifest = backup::begin_manifest(&self.client, &self.status, SystemTime::now())?;
        let mut sources = self.sources();
        let destination = PointDestination {
            draft: RefCell::new(chain.draft()),
        };
        let copied = async {
            backup::copy_groups(&self.client, &mut sources, &destination).await?;
            backup::tokens(&mut sources).await
        };
        let tokens = copied.await;
        let draft = destination.draft.into_inner();
        match tokens {
            Ok(tokens) => manifest.set_tokens(tokens),
            Err(error) => {
                draft.abandon();
                return Err(error);
            }
        }
        chain.accept(draft)?;
        Ok(manifest)
    }
}

struct PointDestination {
    draft: RefCell<Draft>,
}

impl Destination for PointDestination {
    fn is_outdated(&self, group: &Group, has_children: bool) -> bool {
        self.draft.borrow().is_outdated(group.id, group.slots, has_children)
    }

    fn is_whole(&self) -> bool {
        self.draft.borrow().is_whole()
    }

    async fn copy(&self, client: &ApiClient, group: u64) -> Result<(), ClientError> {
        let after = self.draft.borrow().history(group);
        let mut download = Download::begin_catalog(client, group, after).await?;
        let copied = async {
            let mut copy = self.receive_catalog(&mut download, group).await?;
            if let Some(request) = copy.request() {
                download.continue_with_payload(request).await?;
                while let Some(bytes) = download.next().await? {
                    self.draft.borrow_mut().put_payload(&mut copy, &bytes)?;
                }
            }
            Ok::<_, ClientError>(copy)
        };
        let copy = copied.await;
        download.end().await;
        Ok(self.draft.borrow_mut().finish_group(copy?)?)
    }
}

impl PointDestination {
    async fn receive_catalog(&self, download: &mut Download<'_>, group: u64) -> Result<GroupCopy, ClientError> {
        let Some(history) = download.history else {
            let reason = format!("group {group} was recovered or has gone back in time");
            return Err(PointError::NeedsFullCopy(reason).into());
        };
        let mut catalog = self.draft.borrow().begin_group(group, history)?;
        while let Some(bytes) = download.next().await? {
            catalog.put(&bytes)?;
        }
        Ok(self.draft.borrow_mut().compare(catalog)?)
    }
}
