//! All routes of the admin port.
//!
//! A row has the route's name and path parameter, its method and path, its [`Permission`] and [`Audit`], its request and
//! response, and its statuses. The name is also its `operationId`, and so must stay.

use crate::route::routes;
use crate::{Asset, Audit, Binary, Empty, Endpoint, Html, Json, NoArguments, Object, Permission, Query, Route, Text};
use crate::{backup, cluster, groups, nodes, policies, recovery, repair, subscriptions, tier, tokens};

routes! {
    "Console" {
        /// Open the web console.
        GetConsole: GET "/", Public, Audit::Never,
            () => Html, 200 "The page";

        /// Get a file of the console.
        GetConsoleFile(file: String): GET "/console/{file}", Public, Audit::Never,
            () => Asset, 200 "The file";

        /// Describe the caller; needs no permission.
        GetLogin: GET "/v1/whoami", OptionalLogin, Audit::Never,
            () => Json<tokens::Login>, 200 "OK";
    }

    "Health" {
        /// Check that the process works.
        GetLiveness: GET "/livez", Probe, Audit::Never,
            () => Text, 200 "Alive";

        /// Check that the node should receive requests.
        GetReadiness: GET "/readyz", Probe, Audit::Never,
            () => Text, 200 "Ready", 503 "Not ready; the body has the reason";

        /// Get this node's metrics.
        ///
        /// With `auth` on, any token of `weir token` will do. A JWT needs `read:/` or `administer:/`.
        GetMetrics: GET "/metrics", Monitor, Audit::Never,
            () => Text, 200 "Prometheus text format";
    }

    "Cluster" {
        /// Get an overview.
        GetCluster: GET "/v1/cluster", Administer, Audit::Never,
            () => Json<cluster::Status>, 200 "OK";

        /// Get the last hour of the cluster's load.
        GetHistory: GET "/v1/cluster/history", Administer, Audit::Never,
            Query<cluster::HistoryQuery> => Json<cluster::LoadHistory>, 200 "OK";

        /// Get this node's version and settings.
        GetNode: GET "/v1/node", Administer, Audit::Never,
            () => Json<nodes::Process>, 200 "OK";

        /// Switch to the newest cluster version that all nodes support.
        UpgradeCluster: POST "/v1/cluster/upgrade", Administer, Audit::Always,
            Json<NoArguments> => Json<cluster::Upgraded>, 200 "Done";

        /// Let a restored or copied cluster take its original's place, and send webhooks.
        PromoteCluster: POST "/v1/cluster/promote", Administer, Audit::Always,
            Json<NoArguments> => Json<cluster::Promoted>, 200 "Done";

        /// Let nodes without authentication serve, or require it again.
        SetAuth: POST "/v1/cluster/auth", Administer, Audit::Always,
            Json<cluster::SetAuth> => Json<cluster::SetAuth>, 200 "OK";

        /// Get the progress of the last recovery, as this node knows it. Needs no majority.
        GetRecovery: GET "/v1/cluster/recover", Administer, Audit::Never,
            () => Json<recovery::RecoveryProgress>, 200 "OK";

        /// Continue with the nodes that respond, or plan that. Needs no majority.
        RecoverCluster: POST "/v1/cluster/recover", Administer, Audit::UnlessDryRun,
            Json<recovery::RecoveryRequest> => Json<recovery::RecoveryPlan>, 200 "The plan of a dry run",
            202 "The survivors have taken this plan. `GET /v1/cluster/recover` shows the progress";

        /// Take back the cluster's folder in the bucket, after another cluster with this id has used it.
        ClaimTier: POST "/v1/cluster/tier/claim", Administer, Audit::Always,
            Json<NoArguments> => Json<Empty>, 202 "Begun";

        /// Stop uploading, and bring the cold tier's data back.
        RecallTier: POST "/v1/cluster/tier/recall", Administer, Audit::Always,
            Json<NoArguments> => Json<tier::TierMode>, 202 "Begun";

        /// Record the tier_url of most nodes as the cold tier's location.
        RelocateTier: POST "/v1/cluster/tier/relocate", Administer, Audit::Always,
            Json<NoArguments> => Json<tier::TierLocation>, 200 "OK";

        /// Upload to the cold tier again.
        ResumeTier: POST "/v1/cluster/tier/resume", Administer, Audit::Always,
            Json<NoArguments> => Json<tier::TierMode>, 202 "Begun";

        /// Plan a backup of the nodes that respond. Needs no majority, and changes nothing.
        PlanSurvivorBackup: POST "/v1/cluster/backup/survivors", Administer, Audit::Always,
            Json<backup::PlanSurvivors> => Json<backup::SurvivorsPlan>, 200 "OK";

        /// Record that a backup was completed now.
        RecordBackup: POST "/v1/cluster/backup/complete", Administer, Audit::Always,
            Json<backup::RecordBackup> => Json<Empty>, 200 "Done";

        /// Get the progress of the scrub.
        GetScrub: GET "/v1/cluster/scrub", Administer, Audit::Never,
            () => Json<repair::Scrub>, 200 "OK";

        /// Verify all stores.
        StartScrub: POST "/v1/cluster/scrub", Administer, Audit::Always,
            Json<NoArguments> => Json<repair::Scrub>, 202 "Started";

        /// Erase deleted data now, or get the progress of that.
        ///
        /// Repeat the request with the `id` of the last response until `state` is no longer `running`.
        Erase: POST "/v1/cluster/erase", Administer, Audit::UnlessPoll,
            Json<repair::Erase> => Json<repair::Erasure>, 202 "The progress";

        /// Get the tokens with their hashes, for `weir cluster backup`.
        ///
        /// Served only if the setting `auth` is on.
        BackUpTokens: GET "/v1/cluster/backup", AdministerWithAuth, Audit::Always,
            () => Json<backup::BackupTokens>, 200 "OK";
    }

    "Nodes" {
        /// List the nodes.
        ListNodes: GET "/v1/cluster/nodes", Administer, Audit::Never,
            () => Json<nodes::Nodes>, 200 "OK";

        /// Keep leadership off a node, without moving its replicas.
        CordonNode(node: u64): POST "/v1/cluster/nodes/{node}/cordon", Administer, Audit::Always,
            Json<NoArguments> => Json<nodes::NodeChanged>, 200 "Done";

        /// Let a cordoned node lead again.
        UncordonNode(node: u64): POST "/v1/cluster/nodes/{node}/uncordon", Administer, Audit::Always,
            Json<NoArguments> => Json<nodes::NodeChanged>, 200 "Done";

        /// Move a node's replicas away.
        DecommissionNode(node: u64): POST "/v1/cluster/nodes/{node}/decommission", Administer, Audit::Always,
            Json<NoArguments> => Json<nodes::NodeChanged>, 200 "Done";

        /// Cancel the decommissioning.
        ActivateNode(node: u64): POST "/v1/cluster/nodes/{node}/activate", Administer, Audit::Always,
            Json<NoArguments> => Json<nodes::NodeChanged>, 200 "Done";

        /// Permanently remove a node without replicas.
        RemoveNode(node: u64): POST "/v1/cluster/nodes/{node}/remove", Administer, Audit::Always,
            Json<NoArguments> => Json<nodes::NodeChanged>, 200 "Done";

        /// Move a node's replicas to another node.
        ReplaceNode(node: u64): POST "/v1/cluster/nodes/{node}/replace", Administer, Audit::Always,
            Json<nodes::Replace> => Json<nodes::Replacement>, 202 "Started";
    }

    "Groups" {
        /// List the Raft groups.
        ListGroups: GET "/v1/cluster/groups", Administer, Audit::Never,
            () => Json<groups::Groups>, 200 "OK";

        /// Hash the state of this node's replica.
        GetGroupHash(group: u64): GET "/v1/cluster/groups/{group}/hash", Administer, Audit::Never,
            () => Json<groups::ReplicaHash>, 200 "OK";

        /// Delete the objects that were stored but never published.
        SweepGroupTier(group: u64): POST "/v1/cluster/groups/{group}/tier/sweep", Administer, Audit::Always,
            Json<NoArguments> => Json<Empty>, 200 "OK";

        /// Compare a listing of the bucket with the group's index.
        CheckGroupTier(group: u64): POST "/v1/cluster/groups/{group}/tier/check", Administer, Audit::Always,
            Json<NoArguments> => Json<tier::TierCheck>, 200 "OK";

        /// Delete the objects of another cluster with this id.
        PruneGroupTier(group: u64): POST "/v1/cluster/groups/{group}/tier/prune", Administer, Audit::Always,
            Json<NoArguments> => Json<tier::TierPruned>, 200 "OK";

        /// List the streams whose tiered data is lost.
        ListLostStreams(group: u64): GET "/v1/cluster/groups/{group}/tier/lost", Administer, Audit::Never,
            Query<tier::AfterStream> => Json<tier::LostPage>, 200 "OK";

        /// List lost blocks, for `weir cluster tier repair`.
        ListLostBlocks(group: u64): GET "/v1/cluster/groups/{group}/tier/blocks", Administer, Audit::Never,
            Query<tier::AfterBlock> => Json<tier::LostBlocks>, 200 "OK";

        /// Put lost blocks back, for `weir cluster tier repair`.
        RestoreBlocks(group: u64): POST "/v1/cluster/groups/{group}/tier/blocks", Administer, Audit::WithoutBody,
            Binary => Json<tier::BlocksRestored>, 200 "OK";

        /// Get a group's content, for `weir cluster backup`.
        BackUpGroup(group: u64): GET "/v1/cluster/groups/{group}/backup", Administer, Audit::Always,
            () => Binary, 200 "OK";

        /// Begin a resumable download of a group's content.
        BeginDownload(group: u64): POST "/v1/cluster/groups/{group}/backup", Administer, Audit::Always,
            Json<backup::Begin> => Json<backup::DownloadBegun>, 200 "OK";

        /// End the download of a point's group, and begin that of the payload which the body names.
        BeginPayloadDownload(id: String): POST "/v1/cluster/backup/downloads/{id}/payload", Administer, Audit::Never,
            Binary => Json<backup::DownloadBegun>, 200 "OK";

        /// Get the next piece of a download, which is empty at the end.
        ReadDownload(id: String): GET "/v1/cluster/backup/downloads/{id}", Administer, Audit::Never,
            Query<backup::Position> => Binary, 200 "OK";

        /// End a download.
        EndDownload(id: String): DELETE "/v1/cluster/backup/downloads/{id}", Administer, Audit::Never,
            () => (), 204 "Ended";

        /// Transfer leadership to the replica on a node.
        TransferLeadership(group: u64): POST "/v1/cluster/groups/{group}/transfer", Administer, Audit::Always,
            Json<groups::Transfer> => Json<groups::TransferBegun>, 202 "Started";

        /// Split a group in two.
        SplitGroup(group: u64): POST "/v1/cluster/groups/{group}/split", Administer, Audit::Always,
            Json<NoArguments> => Json<groups::SplitAccepted>,
            202 "Accepted. `GET /v1/cluster/split` shows it from this `version` on";

        /// Get the split in progress, and what comes next.
        GetSplits: GET "/v1/cluster/split", Administer, Audit::Never,
            () => Json<groups::Splits>, 200 "The splits";

        /// Split the largest groups until there are this many.
        SplitGroups: POST "/v1/cluster/split", Administer, Audit::Always,
            Json<groups::SplitTo> => Json<groups::SplitAccepted>,
            202 "Accepted. `GET /v1/cluster/split` shows it from this `version` on";

        /// Withdraw the splits that were asked for.
        CancelSplits: POST "/v1/cluster/split/cancel", Administer, Audit::Always,
            Json<NoArguments> => Json<groups::SplitAccepted>,
            202 "Accepted. `GET /v1/cluster/split` shows it from this `version` on";

        /// Move, add or remove a replica.
        MoveReplica(group: u64): POST "/v1/cluster/groups/{group}/move", Administer, Audit::Always,
            Json<groups::MoveReplica> => Json<groups::MoveBegun>, 202 "Started";
    }

    "Retention" {
        /// List the policies.
        ListPolicies: GET "/v1/policies", Administer, Audit::Never,
            () => Json<policies::Policies>, 200 "OK";

        /// Replace the policy of a prefix.
        SetPolicy: POST "/v1/policies", Administer, Audit::UnlessDryRun,
            Json<policies::Set> => Json<policies::PolicyChange>, 200 "Done";

        /// Delete the policy of a prefix.
        DeletePolicy: POST "/v1/policies/delete", Administer, Audit::UnlessDryRun,
            Json<policies::Delete> => Json<policies::PolicyChange>, 200 "Done";

        /// Get the bytes and streams below a prefix.
        ///
        /// A caller without `administer` gets `/v1/usage` of the client API instead.
        GetUsage: GET "/v1/usage", AdministerOrClient, Audit::Never,
            Query<policies::UsageQuery> => Json<policies::Usage>, 200 "OK";
    }

    "Subscriptions" {
        /// List all subscriptions.
        ListSubscriptions: GET "/v1/subscriptions", Administer, Audit::Never,
            Query<subscriptions::SubscriptionsQuery> => Json<subscriptions::Subscriptions>, 200 "OK";

        /// Replace the key that signs webhooks.
        RotateSigningKey: POST "/v1/subscriptions/rotate-key", Administer, Audit::Always,
            Json<NoArguments> => Json<subscriptions::NextKey>, 202 "Started";
    }

    "Tokens" {
        /// List the tokens.
        ///
        /// Served only if the setting `auth` is on.
        ListTokens: GET "/v1/tokens", AdministerWithAuth, Audit::Never,
            () => Json<tokens::Tokens>, 200 "OK";

        /// Create a token.
        ///
        /// Served only if the setting `auth` is on.
        CreateToken: POST "/v1/tokens", AdministerWithAuth, Audit::Always,
            Json<tokens::Create> => Json<tokens::Token>, 200 "Done";

        /// Replace a token's own limits.
        ///
        /// `{}` removes them all. Served only if the setting `auth` is on.
        LimitToken(name: String): POST "/v1/tokens/{name}/limits", AdministerWithAuth, Audit::Always,
            Json<tokens::OwnLimits> => Json<tokens::Token>, 200 "Done";

        /// Revoke a token.
        ///
        /// Served only if the setting `auth` is on.
        RevokeToken(name: String): POST "/v1/tokens/{name}/revoke", AdministerWithAuth, Audit::Always,
            Json<NoArguments> => Json<tokens::Revoked>, 200 "Done";
    }

    "Description" {
        /// Get this document.
        GetOpenApi: GET "/openapi.json", Probe, Audit::Never,
            () => Json<Object>, 200 "OpenAPI 3.1";
    }
}
