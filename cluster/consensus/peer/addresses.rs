//! Peer addresses of nodes.

use std::collections::BTreeMap;

use parking_lot::RwLock;
/// Peer addresses (`host:port`) by node id.
#[derive(Debug, Default)]
pub struct Addresses(RwLock<Known>);

#[derive(Debug, Default)]
struct Known {
    /// From the meta group, and from the node that introduced this one.
    told: BTreeMap<u64, String>,
    /// From the nodes themselves, and newer. The meta group learns of a new address only once it has a leader.
    found: BTreeMap<u64, String>,
}

impl Addresses {
    /// The address of `node`, if it is known.
    pub fn get(&self, node: u64) -> Option<String> {
        let known = self.0.read();
        known.found.get(&node).or_else(|| known.told.get(&node)).cloned()
    }

    /// All known addresses.
    pub fn all(&self) -> Vec<String> {
        let known = self.0.read();
        known.told.values().chain(known.found.values()).cloned().collect()
    }

    /// Updates the addresses from the meta group. An address that a node reported itself stays until the meta group has
    /// a new one.
    pub fn update(&self, addresses: impl IntoIterator<Item = (u64, String)>) {
        let mut known = self.0.write();
        for (node, address) in addresses {
            if known.told.get(&node) != Some(&address) {
                known.found.remove(&node);
                known.told.insert(node, address);
            }
        }
    }

    /// Records that a node responded at this address. Returns whether the address is new.
    pub fn find(&self, node: u64, address: &str) -> bool {
        let mut known = self.0.write();
        let before = known.found.get(&node).or_else(|| known.told.get(&node));
        let is_new = before.is_none_or(|before| before != address);
        if is_new {
            known.found.insert(node, address.to_owned());
        }
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_found_holds_until_something_new_is_told() {
        let addresses = Addresses::default();
        let get = || addresses.get(2).unwrap();
        addresses.update([(2, "old:1".to_owned())]);
        assert!(!addresses.find(2, "old:1"));
        assert!(addresses.find(2, "new:1"));
        // The same address again, with a state that changed elsewhere.
        addresses.update([(2, "old:1".to_owned())]);
        assert_eq!(get(), "new:1");
        addresses.update([(2, "newest:1".to_owned())]);
        assert_eq!(get(), "newest:1");
    }
}
