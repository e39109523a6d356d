//! The table of all keys: names, defaults and allowed values. Flags, environment variables, error messages and `weir
//! config` are derived from it, and a test compares `src/docs/reference/configuration.md` with it.

use std::time::Duration;

use weir_cluster::meta::limits::{MAX_GROUPS, MAX_REPLICATION_FACTOR};

use crate::config::kind::Kind;

/// One key of the configuration.
#[derive(Debug)]
pub(crate) struct Key {
    /// Its name in the configuration file.
    pub(crate) name: &'static str,
    pub(crate) scope: Scope,
    /// The kind of its value.
    pub(crate) kind: Kind,
    /// Its default, as text.
    pub(crate) default: &'static str,
    /// Its description in `--help`.
    pub(crate) help: &'static str,
}

/// Whether nodes may differ in a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    Node,
    /// All nodes should have the same value, and compare it.
    Cluster,
}

impl Key {
    /// The environment variable that sets it.
    pub(crate) fn env_name(&self) -> String {
        format!("{ENV_PREFIX}{}", self.name.to_ascii_uppercase())
    }

    /// The flag that sets it, without the leading dashes.
    pub(crate) fn flag(&self) -> String {
        self.name.replace('_', "-")
    }

    /// The key with this name.
    pub(crate) fn find(name: &str) -> Option<&'static Self> {
        KEYS.iter().find(|key| key.name == name)
    }
}

/// Prefix of all environment variables.
pub(crate) const ENV_PREFIX: &str = "WEIR_";

/// Variables with the prefix that are not keys: the configuration file, and the commands' server addresses, TLS files
/// and token.
pub(crate) const OTHER_VARIABLES: &[&str] = &[
    "WEIR_CONFIG",
    "WEIR_URL",
    "WEIR_ADMIN_URL",
    "WEIR_CA",
    "WEIR_CERT",
    "WEIR_KEY",
    "WEIR_TOKEN",
    "WEIR_TOKEN_FILE",
    #[cfg(feature = "mutants")]
    weir_mutant::VARIABLE,
];

const MIB: u64 = 1024 * 1024;
const GIB: u64 = 1024 * MIB;

/// A duration that must not be zero, as a wait would end before it began.
const NON_ZERO_DURATION: Kind = Kind::Duration {
    min: Duration::from_millis(1),
    max: Duration::from_secs(3600),
};

/// All keys, in the order of their output.
pub(crate) const KEYS: &[Key] = &[
    Key {
        name: "listen",
        scope: Scope::Node,
        kind: Kind::Address,
        default: "127.0.0.1:4437",
        help: "Where clients connect",
    },
    Key {
        name: "admin_listen",
        scope: Scope::Node,
        kind: Kind::Address,
        default: "127.0.0.1:4439",
        help: "Where the console, health, metrics and the admin API are served",
    },
    Key {
        name: "peer_listen",
        scope: Scope::Node,
        kind: Kind::OptionalAddress,
        default: "",
        help: "Where other nodes connect; by default the address in listen, with a port that is 1 lower",
    },
    Key {
        name: "peer_advertise",
        scope: Scope::Node,
        kind: Kind::HostPort,
        default: "",
        help: "Where other nodes reach this node; by default the bound address of peer_listen",
    },
    Key {
        name: "client_advertise",
        scope: Scope::Node,
        kind: Kind::HostPort,
        default: "",
        help: "Where clients reach this node; by default the bound address of listen",
    },
    Key {
        name: "admin_advertise",
        scope: Scope::Node,
        kind: Kind::HostPort,
        default: "",
        help: "Where operators reach this node; by default the bound address of admin_listen",
    },
    Key {
        name: "admin_hosts",
        scope: Scope::Node,
        kind: Kind::DnsNames,
        default: "",
        help: "The host names under which browsers may open the console without authentication, besides IP addresses, localhost and the host of admin_advertise",
    },
    Key {
        name: "tls_cert",
        scope: Scope::Cluster,
        kind: Kind::File,
        default: "",
        help: "The certificate of this server, with its intermediates, in PEM; if set, clients and operators must \
         connect by HTTPS",
    },
    Key {
        name: "tls_key",
        scope: Scope::Cluster,
        kind: Kind::File,
        default: "",
        help: "The private key of tls_cert, in PEM",
    },
    Key {
        name: "tls_client_ca",
        scope: Scope::Cluster,
        kind: Kind::File,
        default: "",
        help: "The CAs that sign client certificates, in PEM; if set, clients and operators must present a certificate",
    },
    Key {
        name: "peer_tls",
        scope: Scope::Cluster,
        kind: Kind::OneOf(&["auto", "off", "accept", "use", "require"]),
        default: "auto",
        help: "Whether other nodes need a certificate from peer_tls_ca; auto means require if the certificates are \
         set. While you add certificates to a running cluster, accept or use also admits nodes that have none yet",
    },
    Key {
        name: "peer_tls_cert",
        scope: Scope::Cluster,
        kind: Kind::File,
        default: "",
        help: "The certificate that authenticates this node to its peers, in PEM; it must be valid for both server \
         and client authentication",
    },
    Key {
        name: "peer_tls_key",
        scope: Scope::Cluster,
        kind: Kind::File,
        default: "",
        help: "The private key of peer_tls_cert, in PEM",
    },
    Key {
        name: "peer_tls_ca",
        scope: Scope::Cluster,
        kind: Kind::File,
        default: "",
        help: "The CAs that sign the nodes' certificates, in PEM; while you replace a CA, include both the old and \
         the new CA",
    },
    Key {
        name: "peer_tls_name",
        scope: Scope::Cluster,
        kind: Kind::DnsName,
        default: "weir-node",
        help: "The name that every node's certificate must contain; any certificate from peer_tls_ca with this \
         name counts as a node, so issue it only to nodes",
    },
    Key {
        name: "nodes",
        scope: Scope::Node,
        kind: Kind::HostPorts,
        default: "",
        help: "The peer addresses of the nodes that form a new cluster. Give every node the same list; a node that \
         is not in the list joins the cluster",
    },
    Key {
        name: "join",
        scope: Scope::Node,
        kind: Kind::HostPorts,
        default: "",
        help: "The peer addresses of a cluster to join; a node with this setting never forms a new cluster",
    },
    Key {
        name: "discover",
        scope: Scope::Node,
        kind: Kind::HostPorts,
        default: "",
        help: "A name that resolves to all nodes, such as a headless Service, for use with the setting nodes. A new \
         cluster is formed only when all these nodes have responded, and none already belongs to a cluster",
    },
    Key {
        name: "force_new_cluster",
        scope: Scope::Node,
        kind: Kind::OneOf(&["no", "yes"]),
        default: "no",
        help: "Recover the cluster from this node alone, and drop all data that this node lacks; takes effect only \
         once. Prefer `weir cluster recover`, which uses all survivors and shows a plan first",
    },
    Key {
        name: "zone",
        scope: Scope::Node,
        kind: Kind::Zone,
        default: "",
        help: "The failure domain of this node, such as a rack or a data centre; replicas of a group are placed in \
         different zones",
    },
    Key {
        name: "groups",
        scope: Scope::Node,
        kind: Kind::Integer {
            min: 0,
            max: MAX_GROUPS,
        },
        default: "0",
        help: "How many Raft groups a new cluster begins with; 0 means one per node",
    },
    Key {
        name: "auto_split",
        scope: Scope::Cluster,
        kind: Kind::OneOf(&["auto", "no", "yes"]),
        default: "auto",
        help: "Whether groups are split as nodes join and stores grow; auto means yes, unless groups is set or an older Weir created the cluster",
    },
    Key {
        name: "replication_factor",
        scope: Scope::Node,
        kind: Kind::Integer {
            min: 1,
            max: MAX_REPLICATION_FACTOR as u64,
        },
        default: "3",
        help: "How many replicas each group of a new cluster should have, as soon as there are that many nodes",
    },
    Key {
        name: "heartbeat_interval",
        scope: Scope::Node,
        kind: Kind::Duration {
            min: Duration::from_millis(10),
            max: Duration::from_secs(60),
        },
        default: "400ms",
        help: "How often the leader of a group sends heartbeats",
    },
    Key {
        name: "election_timeout",
        scope: Scope::Node,
        kind: Kind::Duration {
            min: Duration::from_millis(30),
            max: Duration::from_secs(600),
        },
        default: "1500ms",
        help: "How long followers wait for a leader before they start an election; at least 3 times heartbeat_interval",
    },
    Key {
        name: "scrub_interval",
        scope: Scope::Node,
        kind: Kind::Duration {
            min: Duration::ZERO,
            max: Duration::from_secs(30 * 24 * 3600),
        },
        default: "24h",
        help: "How often the stores and the cold tier are verified in the background; with 0s, only `weir cluster \
         scrub` verifies them",
    },
    Key {
        name: "erase_within",
        scope: Scope::Cluster,
        kind: Kind::Duration {
            min: Duration::ZERO,
            max: Duration::from_secs(30 * 24 * 3600),
        },
        default: "7d",
        help: "How soon deleted, trimmed and expired data is erased from files and objects; with 0s, run `weir \
         cluster erase` yourself",
    },
    Key {
        name: "replace_after",
        scope: Scope::Cluster,
        kind: Kind::Duration {
            min: Duration::ZERO,
            max: Duration::from_secs(30 * 24 * 3600),
        },
        default: "15m",
        help: "How long a node must be unreachable before its replicas are rebuilt on spare nodes; 0s means never",
    },
    Key {
        name: "upgrade_after",
        scope: Scope::Cluster,
        kind: Kind::Duration {
            min: Duration::ZERO,
            max: Duration::from_secs(30 * 24 * 3600),
        },
        default: "1h",
        help: "How long all nodes must have run a newer Weir before the cluster version is raised, after which \
         older binaries are refused; with 0s, run `weir cluster upgrade` yourself",
    },
    Key {
        name: "data_dir",
        scope: Scope::Node,
        kind: Kind::Directory,
        default: "./weir-data",
        help: "The directory in which streams are stored; a relative path begins at the working directory",
    },
    Key {
        name: "storage",
        scope: Scope::Node,
        kind: Kind::OneOf(&["memory", "file", "redb"]),
        default: "redb",
        help: "The storage engine; with memory, all streams are lost when the process ends",
    },
    Key {
        name: "memory_bytes",
        scope: Scope::Node,
        kind: Kind::Bytes {
            min: 0,
            max: 1024 * GIB,
        },
        default: "0",
        help: "The memory budget from which this node sizes its caches and queues, at least 128MiB; 0 means the \
         memory limit of the container or machine",
    },
    Key {
        name: "cache_bytes",
        scope: Scope::Node,
        kind: Kind::Bytes {
            min: MIB,
            max: 1024 * GIB,
        },
        default: "268435456",
        help: "How much memory the storage may use as a cache, in bytes; the default shrinks with memory_bytes",
    },
    Key {
        name: "keep_log_bytes",
        scope: Scope::Node,
        kind: Kind::Bytes {
            min: 4096,
            max: 1024 * GIB,
        },
        // About a minute of a busy group.
        default: "67108864",
        help: "How much of each group's Raft log is always kept for lagging followers, in bytes. A node keeps up \
         to 8 times this size in total, or 512 MiB if that is more. It keeps more for a follower that is away, \
         unless this is below the default",
    },
    Key {
        name: "tier_url",
        scope: Scope::Cluster,
        kind: Kind::Bucket,
        default: "",
        help: "The bucket and path of the cold tier, to which old data moves; the same on all nodes. The AWS_* \
         variables give the endpoint and the credentials",
    },
    Key {
        name: "tier_after",
        scope: Scope::Cluster,
        kind: Kind::Duration {
            min: Duration::from_secs(1),
            max: Duration::from_secs(10 * 31_557_600),
        },
        default: "24h",
        help: "The age at which data moves to tier_url; it moves sooner when a disk fills",
    },
    Key {
        name: "restore_from",
        scope: Scope::Node,
        kind: Kind::DirectoryOrBucket,
        default: "",
        help: "The backup that a new cluster begins with; ignored if the node already belongs to a cluster, or \
         finds a cluster to join",
    },
    Key {
        name: "max_connections",
        scope: Scope::Node,
        kind: Kind::Integer { min: 0, max: 1 << 32 },
        default: "0",
        help: "The maximum number of client connections; at this limit, a new connection displaces an existing \
         connection or gets 503. 0 means as many as the open file limit allows",
    },
    Key {
        name: "max_body_bytes",
        scope: Scope::Node,
        kind: Kind::Bytes { min: 1, max: GIB },
        default: "16777216",
        help: "The largest request body, in bytes. A single write is also limited to about 50 MiB, even if this \
         setting is higher",
    },
    Key {
        name: "max_inflight_body_bytes",
        scope: Scope::Node,
        kind: Kind::Bytes {
            min: 1,
            max: 1024 * GIB,
        },
        default: "536870912",
        help: "The memory for all request bodies in flight, in bytes; at least max_body_bytes; the default shrinks with memory_bytes",
    },
    Key {
        name: "max_inflight_answer_bytes",
        scope: Scope::Node,
        kind: Kind::Bytes {
            min: 1,
            max: 1024 * GIB,
        },
        default: "536870912",
        help: "The memory for all responses in flight, in bytes; at least max_read_bytes; the default shrinks with \
         memory_bytes. As this memory fills up, responses are read in smaller chunks",
    },
    Key {
        name: "max_read_bytes",
        scope: Scope::Node,
        kind: Kind::Bytes { min: 0, max: 64 * MIB },
        default: "0",
        help: "The maximum number of stored bytes in one catch-up response. With 0, the limit is 64 MiB, and a JSON \
         response above 4 MiB has at most 100,000 messages; compat removes these two default limits",
    },
    Key {
        name: "compat",
        scope: Scope::Cluster,
        kind: Kind::OneOf(&["off", "reference"]),
        default: "off",
        help: "Whether to imitate the protocol's reference server: add headers.offset to state events, return a \
         whole stream in one response, and accept bodies of 32 MiB",
    },
    Key {
        name: "long_poll_timeout",
        scope: Scope::Node,
        kind: NON_ZERO_DURATION,
        default: "20s",
        help: "How long a long-poll waits for new messages",
    },
    Key {
        name: "sse_max_duration",
        scope: Scope::Node,
        kind: NON_ZERO_DURATION,
        default: "60s",
        help: "How long an SSE response lasts at most",
    },
    Key {
        name: "sse_keep_alive",
        scope: Scope::Node,
        kind: NON_ZERO_DURATION,
        default: "15s",
        help: "The interval of keep-alive comments in an idle SSE response",
    },
    Key {
        name: "request_timeout",
        scope: Scope::Node,
        kind: NON_ZERO_DURATION,
        default: "30s",
        help: "How long a request's body may stall",
    },
    Key {
        name: "header_timeout",
        scope: Scope::Node,
        kind: NON_ZERO_DURATION,
        // More than the 60 s after which proxies usually close an idle connection. If the server closed it first, the proxy
        // might send a request into a closing connection.
        default: "75s",
        help: "How long an HTTP/1.1 connection waits for all headers of its next request, including idle time",
    },
    Key {
        name: "drain_timeout",
        scope: Scope::Node,
        kind: Kind::Duration {
            min: Duration::ZERO,
            max: Duration::from_secs(3600),
        },
        default: "10s",
        help: "How long requests in flight may take to finish on shutdown",
    },
    Key {
        name: "auth",
        scope: Scope::Cluster,
        kind: Kind::OneOf(&["auto", "off", "on"]),
        default: "auto",
        help: "Whether callers must authenticate; auto means on if credentials are set, and otherwise serves only this \
         machine. With off, anyone who reaches the ports may do everything",
    },
    Key {
        name: "auth_token_file",
        scope: Scope::Cluster,
        kind: Kind::File,
        default: "",
        help: "A file with the operator's token, which allows everything, and with which nodes prove that they are members; the same on all nodes",
    },
    Key {
        name: "auth_token_staleness",
        scope: Scope::Cluster,
        kind: Kind::Duration {
            min: Duration::ZERO,
            max: Duration::from_secs(3600),
        },
        default: "3s",
        help: "How long a node that cannot reach a majority still accepts tokens from `weir token`, although they \
         may have been revoked; 0s means no limit",
    },
    Key {
        name: "auth_anonymous",
        scope: Scope::Cluster,
        kind: Kind::Grants,
        default: "",
        help: "The permissions of requests without credentials",
    },
    Key {
        name: "auth_jwt_secret_file",
        scope: Scope::Cluster,
        kind: Kind::File,
        default: "",
        help: "A file with the secret that signs JWTs (HS256, HS384 or HS512)",
    },
    Key {
        name: "auth_jwks",
        scope: Scope::Cluster,
        kind: Kind::FileOrUrl,
        default: "",
        help: "A JWKS with the public keys that sign JWTs; read again every minute, and when a JWT names an unknown key",
    },
    Key {
        name: "auth_jwks_ca",
        scope: Scope::Cluster,
        kind: Kind::File,
        default: "",
        help: "The CAs of the server at auth_jwks, in PEM; by default those that this system trusts",
    },
    Key {
        name: "auth_jwt_audience",
        scope: Scope::Cluster,
        kind: Kind::Text,
        default: "",
        help: "The audience (aud) that a JWT must have; if unset, JWTs with an audience are refused",
    },
    Key {
        name: "auth_jwt_issuer",
        scope: Scope::Cluster,
        kind: Kind::Text,
        default: "",
        help: "The issuer (iss) that a JWT must have; required with auth_jwks",
    },
    Key {
        name: "auth_jwt_grants",
        scope: Scope::Cluster,
        kind: Kind::GrantTemplates,
        default: "",
        help: "The permissions of JWTs that have no claim named weir; a claim's name in braces, such as {sub}, \
         stands for its value",
    },
    Key {
        name: "auth_jwt_leeway",
        scope: Scope::Cluster,
        kind: Kind::Duration {
            min: Duration::ZERO,
            max: Duration::from_secs(3600),
        },
        default: "1m",
        help: "The allowed clock skew of JWT issuers",
    },
    Key {
        name: "client_max_requests",
        scope: Scope::Node,
        kind: Kind::Integer { min: 0, max: 1_000_000 },
        default: "0",
        help: "How many requests per second a client may send to this node. A client is a token, a JWT subject, or \
         else an address; 0 means no limit",
    },
    Key {
        name: "client_max_bytes",
        scope: Scope::Node,
        kind: Kind::Bytes { min: 0, max: 64 * GIB },
        default: "0",
        help: "How many bytes per second a client may append to and read from this node; 0 means no limit",
    },
    Key {
        name: "client_max_live_reads",
        scope: Scope::Node,
        kind: Kind::Integer { min: 0, max: 1_000_000 },
        default: "0",
        help: "How many live reads a client may have on this node at a time; 0 means no limit",
    },
    Key {
        name: "client_max_creates",
        scope: Scope::Node,
        kind: Kind::Integer { min: 0, max: 1_000_000 },
        default: "0",
        help: "How many streams and subscriptions per minute a client may create through this node; 0 means no limit",
    },
    Key {
        name: "cors_allow_origin",
        scope: Scope::Node,
        kind: Kind::Origins,
        default: "",
        help: "The origins whose pages may use the client port (CORS); named origins may send credentials. By default, \
         all pages may with authentication, and only local pages without",
    },
    Key {
        name: "cache_control",
        scope: Scope::Node,
        kind: Kind::OneOf(&["public", "private", "max-age"]),
        default: "public",
        help: "Who may cache responses: any cache (public), only the reader's own cache (private), or any cache, \
         which may also reuse them for a while without revalidation (max-age)",
    },
    Key {
        name: "public_url",
        scope: Scope::Node,
        kind: Kind::PublicUrl,
        default: "",
        help: "The URL that clients use, if the server is behind a proxy",
    },
    Key {
        name: "trusted_proxies",
        scope: Scope::Node,
        kind: Kind::Proxies,
        default: "",
        help: "The proxies whose X-Forwarded-For header gives the client's address, for limits and logs",
    },
    Key {
        name: "stream_roots",
        scope: Scope::Cluster,
        kind: Kind::Roots,
        default: "",
        help: "Paths that have their own subscriptions under PATH/__ds, usually one path per tenant; * matches any \
         one segment",
    },
    Key {
        name: "webhook_networks",
        scope: Scope::Cluster,
        kind: Kind::OneOf(&["auto", "public", "loopback", "private"]),
        default: "auto",
        help: "Where webhooks may go: by HTTPS to the internet (public), to this machine by plain HTTP as well (loopback), or to any network (private); auto means public, or loopback with weir dev",
    },
    Key {
        name: "webhook_ca_file",
        scope: Scope::Cluster,
        kind: Kind::File,
        default: "",
        help: "CAs that webhooks trust besides those of this system, in PEM",
    },
    Key {
        name: "log_filter",
        scope: Scope::Node,
        kind: Kind::LogFilter,
        // At info, openraft logs its internal events, several lines for every election.
        default: "info,openraft=error",
        help: "What is logged: a level, or directives such as 'info,weir_http=debug'",
    },
    Key {
        name: "log_format",
        scope: Scope::Node,
        kind: Kind::OneOf(&["text", "json"]),
        default: "text",
        help: "How log lines are written",
    },
    Key {
        name: "access_log",
        scope: Scope::Node,
        kind: Kind::OneOf(&["off", "on"]),
        default: "off",
        help: "Whether each request is logged, with its id, stream, token name, status and duration",
    },
];
