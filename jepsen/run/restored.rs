//! A cluster of one node, restored from a backup.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Duration;

use weir_test_kit::s3;

use crate::cluster::admin::Admin;
use crate::cluster::bucket::{Bucket, listen};
use crate::cluster::node::{Addresses, Launch, Node};
use crate::cluster::{Cluster, Error, Setup};

/// For the restore and the start.
const LIMIT: Duration = Duration::from_secs(120);

/// Of the bucket and of the run.
const FOLDER: &str = "restored";

/// Its number in histories.
const ID: u32 = 9;

pub(super) struct Restored {
    pub(super) node: Node,
    objects: Option<PathBuf>,
}

impl Restored {
    /// It posts no webhooks, as it may not use private networks.
    pub(super) async fn start(cluster: &Cluster, setup: &Setup, backup: &str) -> Result<Self, Error> {
        let free = || listen(Ipv4Addr::LOCALHOST);
        let ((_, client), (_, admin), (_, peer)) = tokio::try_join!(free(), free(), free())?;
        let flags = ["--restore-from", backup, "--tier-url", &Bucket::url(FOLDER)];
        let launch = Launch {
            binary: setup.binary.clone(),
            flags: flags.map(str::to_owned).to_vec(),
            variables: Vec::new(),
            bucket_variables: cluster.bucket()?.variables().collect(),
            namespace: None,
        };
        let addresses = Addresses {
            client,
            admin,
            peer,
            advertised: peer,
        };
        let (folder, log) = (setup.scratch.join(FOLDER), setup.logs.join("restored.log"));
        let node = Node::new(ID, addresses, launch, &folder, log);
        node.hold().await.start(&[])?;
        let ready = Admin::new(admin).wait_for("/readyz", LIMIT).await;
        ready.map_err(|error| Error::state(format!("the restore has failed: {error}: {}", node.last_line())))?;
        let objects = setup.minio.as_ref().map(|dir| dir.join(s3::BUCKET).join(FOLDER));
        Ok(Self { node, objects })
    }

    pub(super) async fn remove(self) -> Result<(), Error> {
        self.node.empty().await?;
        let objects = self.objects.filter(|dir| dir.exists());
        objects.map_or(Ok(()), |dir| {
            std::fs::remove_dir_all(dir).map_err(Error::io("the restored objects"))
        })
    }
}
