//! Addresses, directories and command lines of several nodes on one machine.

use std::net::{Ipv4Addr, SocketAddr};

use weir_auth::secret::redact;
use weir_server::config::{Config, ConfigArgs, Mode};
use weir_server::data_dir;
use weir_subscription::Networks;

use crate::format::shell_quote;
use crate::serve::END_WITH_STDIN;

use super::many::ManyError;

/// With more nodes, each would only get less processor time.
pub(super) const MAX_NODES: i64 = 9;

/// Distance between the ports of two nodes.
const PORT_STEP: u16 = 10;

/// The largest base port with which all ports of all nodes are valid.
pub(super) const MAX_BASE_PORT: i64 = 65_535 - 2 - (MAX_NODES - 1) * PORT_STEP as i64;

/// Keys whose value differs between the nodes.
const PER_NODE_KEYS: [&str; 7] = [
    "listen",
    "admin_listen",
    "peer_listen",
    "peer_advertise",
    "client_advertise",
    "admin_advertise",
    "join",
];

/// The command line of one node, without the program and the flag that ends it with this process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct NodePlan {
    pub(super) args: Vec<String>,
}

impl NodePlan {
    /// The arguments for the child process.
    pub(super) fn child_args(&self) -> impl Iterator<Item = &str> {
        self.args.iter().map(String::as_str).chain([END_WITH_STDIN])
    }

    /// A shell command that starts the node by itself, once any secrets are put back.
    pub(super) fn command(&self) -> String {
        let args: Vec<String> = self.args.iter().map(|arg| shell_quote(&redact(arg))).collect();
        format!("weir {}", args.join(" "))
    }
}

/// Plans all nodes and checks their configurations.
///
/// # Errors
/// For a flag that cannot be the same for all nodes, and for a configuration that a node would refuse.
pub(super) fn plan(
    config: &Config,
    given: &ConfigArgs,
    count: u16,
    base_port: u16,
) -> Result<Vec<NodePlan>, ManyError> {
    if let Some((key, _)) = given.flags.iter().find(|(key, _)| PER_NODE_KEYS.contains(key)) {
        return Err(ManyError::PerNodeFlag(key.replace('_', "-")));
    }
    let client = |index: u16| base_port + index * PORT_STEP;
    let peer = |index: u16| format!("127.0.0.1:{}", client(index) - 1);
    let nodes: Vec<String> = (0..count).map(peer).collect();
    let nodes = nodes.join(",");
    let networks = match config.webhook_networks(Mode::Dev) {
        Networks::Public => "public",
        Networks::Loopback => "loopback",
        Networks::Private => "private",
    };
    let mut plans = Vec::new();
    for index in 0..count {
        let listen = format!("127.0.0.1:{}", client(index));
        let admin = format!("127.0.0.1:{}", client(index) + 2);
        let data_dir = data_dir::node_dir(&config.data_dir, index + 1);
        let per_node = [
            ("listen", listen_address(config.listen, client(index))),
            ("admin_listen", listen_address(config.admin_listen, client(index) + 2)),
            ("peer_listen", peer(index)),
            ("peer_advertise", peer(index)),
            ("client_advertise", listen),
            ("admin_advertise", admin),
            ("nodes", nodes.clone()),
            ("join", String::new()),
            ("data_dir", data_dir.to_string_lossy().into_owned()),
            ("webhook_networks", networks.to_owned()),
        ];
        let is_shared = |key: &&str| per_node.iter().all(|(node_key, _)| node_key != key);
        let shared = given.flags.iter().filter(|(key, _)| is_shared(key)).cloned();
        let all = ConfigArgs {
            file: given.file.clone(),
            flags: shared.chain(per_node.clone()).collect(),
        };
        all.load().map_err(Box::new)?;
        plans.push(NodePlan {
            args: command_line(&all),
        });
    }
    Ok(plans)
}

/// Nodes listen on loopback, unless the configuration asks for all addresses. The container image does, because published
/// ports do not reach loopback.
fn listen_address(configured: SocketAddr, port: u16) -> String {
    let ip = if configured.ip().is_unspecified() {
        configured.ip()
    } else {
        Ipv4Addr::LOCALHOST.into()
    };
    SocketAddr::new(ip, port).to_string()
}

fn command_line(config: &ConfigArgs) -> Vec<String> {
    let file = config
        .file
        .iter()
        .map(|path| format!("--config={}", path.to_string_lossy()));
    let flags = config
        .flags
        .iter()
        .map(|(key, text)| format!("--{}={text}", key.replace('_', "-")));
    std::iter::once("serve".to_owned()).chain(file).chain(flags).collect()
}

#[cfg(test)]
mod tests {
    use super::listen_address;

    #[test]
    fn only_wildcard_replaces_loopback() {
        for (configured, expected) in [
            ("0.0.0.0:1", "0.0.0.0:7"),
            ("[::]:1", "[::]:7"),
            ("10.0.0.1:1", "127.0.0.1:7"),
        ] {
            assert_eq!(listen_address(configured.parse().unwrap(), 7), expected);
        }
    }
}
