//! Three nodes under faults. On every node, no acknowledged write is lost, duplicated or reordered, and a node refuses to
//! serve wrong data.
//!
//! | file | what it holds |
//! |---|---|
//! | `load` | Writers and readers on all nodes, and checks of their responses |
//! | `lives` | Streams that are created, closed and deleted meanwhile |
//! | `faults` | SIGKILL of one node, of a leader, of all; SIGSTOP of a leader for longer than an election |
//! | `damage` | Starts on a data directory with damaged or missing files |
//! | `history` | Volumes that go back in time, and old nodes that outlive a recovery |
//! | `invariants` | A planted bug that violates an invariant; it needs the feature `mutants` |
//! | `settings` | Settings that differ between nodes; a node without its cluster's authentication |
//! | `repair` | Damaged stores in a cluster: failover, scrubs, rebuilds |
//! | `sole_damage` | Housekeeping that meets damage on a sole node |
//! | `rejoin` | A damaged journal, identity or meta state in a cluster |
//! | `displaced` | Files and folders that are replaced, deleted or linked under a running node |
//! | `full_follower` | One disk that is smaller than the data |
//! | `backup` | Backups with a dying node or a slow client, and mistakes around a restore |
//! | `successor` | A restored cluster and the old one at one set of addresses |
//! | `points` | Backup points: restores by time, damage, two jobs at once, and `restore-streams` |
//! | `series` | Pruning a series with archived and locked backups, or with those of a lost cluster |
//! | `undelete` | `restore-streams` over several points, and beside what applications and earlier releases have left |
//! | `retention` | Trims, limits, policies and quotas, with forks, subscriptions, a killed node and a backup |
//! | `bucket_backup`, `tier` | Backups and the cold tier in an S3 server that fails |
//! | `bad_network` | Backups and restores through proxies that fail, and backups that race |
//! | `tier_loss`, `tier_location` | Objects that are lost, damaged or stalled; a wrong `tier_url`, and a forced new cluster |
//! | `tier_owner` | A copy of a cluster in its original's folder |
//! | `erasure`, `erasure_fields` | Deleted data leaves all files, objects and new backups, whatever field it was in |
//! | `readers` | Every kind of read gets each message once, while replicas lag, move and split |
//! | `splits` | Splits with a tier, backups, kills and a forced new cluster |
//! | `applications` | Snapshots, lists by last update, policies for each child, roots |
//! | `writer_timeouts` | Streams that close themselves, through forks, splits, outages and restores |
//! | `operator` | Commands and requests that those share |
//! | `full_disk` | A disk that fills up under a node |
//! | `quorum` | The loss of two of three nodes |
//! | `alone` | A node that goes on alone, and the cluster that grows from it |
//! | `moved` | Nodes that restart at other addresses |
//! | `encrypted` | The way to encrypted nodes and to another CA, and nodes with wrong certificates |
//! | `ends` | Start and shutdown of nodes, as clients see them |

mod alone;
mod applications;
mod backup;
mod bad_network;
mod bucket_backup;
mod damage;
mod displaced;
mod encrypted;
mod ends;
mod erasure;
mod erasure_fields;
mod faults;
mod full_disk;
mod full_follower;
mod history;
mod invariants;
mod lives;
mod load;
mod moved;
mod operator;
mod points;
mod quorum;
mod readers;
mod rejoin;
mod repair;
mod retention;
mod series;
mod settings;
mod sole_damage;
mod splits;
mod successor;
mod tier;
mod tier_location;
mod tier_loss;
mod tier_owner;
mod undelete;
mod writer_timeouts;
