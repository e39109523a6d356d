//! Peer addresses of nodes.

use std::collections::BTreeMap;

use parking_lot::RwLock;

/// Peer addresses (`host:port`) by node id.
#[derive(Debug, Default)]
pub struct Addresses(RwLock<Table>);

#[derive(Debug, Default)]
struct Table {
    /// From the meta group, and from the node that introduced this one.
    recorded: BTreeMap<u64, String>,
    /// From the nodes themselves, and newer. The meta group learns of a new address only once it has a leader.
    reported: BTreeMap<u64, String>,
}

impl Addresses {
    /// The address of `node`, if it is known.
    pub fn get(&self, node: u64) -> Option<String> {
        let table = self.0.read();
        table.reported.get(&node).or_else(|| table.recorded.get(&node)).cloned()
    }

    /// All known addresses.
    pub fn all(&self) -> Vec<String> {
        let table = self.0.read();
        table
            .recorded
            .values()
            .chain(table.reported.values())
            .cloned()
            .collect()
    }

    /// Updates the addresses from the meta group. An address that a node reported itself stays until the meta group has
    /// a different one.
    pub fn update(&self, addresses: impl IntoIterator<Item = (u64, String)>) {
        let mut table = self.0.write();
        for (node, address) in addresses {
            if table.recorded.get(&node) != Some(&address) {
                // A late placeholder may still overwrite this address. The node must then be reached, to report it again.
                let is_confirmed = table.reported.get(&node) == Some(&address);
                if !is_confirmed && !is_placeholder(&address) {
                    table.reported.remove(&node);
                }
                table.recorded.insert(node, address);
            }
        }
    }

    /// Whether any node has responded at another address than the meta group has.
    pub fn has_unrecorded(&self) -> bool {
        let table = self.0.read();
        let mut reported = table.reported.iter();
        reported.any(|(node, address)| table.recorded.get(node) != Some(address))
    }

    /// Records that a node responded at this address. Returns whether the address is new.
    pub fn find(&self, node: u64, address: &str) -> bool {
        let mut table = self.0.write();
        let before = table.reported.get(&node).or_else(|| table.recorded.get(&node));
        let is_new = before.is_none_or(|before| before != address);
        if is_new {
            table.reported.insert(node, address.to_owned());
        }
        is_new
    }
}

/// Whether the meta group has recorded only that a node's address is unknown. No name below `invalid` resolves (RFC 6761).
pub(super) fn is_placeholder(address: &str) -> bool {
    address
        .rsplit_once(':')
        .is_some_and(|(host, _)| host.ends_with(".invalid"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reported_address_wins_until_meta_group_has_new_one() {
        let addresses = Addresses::default();
        let get = || addresses.get(2).unwrap();
        addresses.update([(2, "old:1".to_owned())]);
        assert!(!addresses.find(2, "old:1"));
        assert!(addresses.find(2, "new:1"));
        // The same address again, with a state that changed elsewhere.
        addresses.update([(2, "old:1".to_owned())]);
        assert_eq!(get(), "new:1");
        // Another node has taken over the old address. Two nodes that swap would otherwise cut each other off.
        addresses.update([(2, "node-2.moved.invalid:1".to_owned())]);
        assert_eq!(get(), "new:1");
        addresses.update([(2, "newest:1".to_owned())]);
        assert_eq!(get(), "newest:1");
    }

    #[test]
    fn late_placeholder_does_not_erase_reported_address() {
        let addresses = Addresses::default();
        addresses.update([(2, "old:1".to_owned())]);
        addresses.find(2, "new:1");
        addresses.update([(2, "new:1".to_owned())]);
        assert!(!addresses.has_unrecorded());
        addresses.update([(2, "node-2.moved.invalid:1".to_owned())]);
        assert_eq!(addresses.get(2).unwrap(), "new:1");
    }
}
