//! What all layers use.
//!
//! | layer | module | contents |
//! |---|---|---|
//! | 3 | `health` | whether the node may lead and serve |
//! | 3 | `history` | whether the node belongs to the cluster's history, and may take part |
//! | 2 | `background` | runs background work: tasks, long jobs, and duties of leaders; restarts it after a panic |
//! | 2 | `codec` | encoding of commands, replies and reads |
//! | 2 | `disk` | free space, damaged files, a disk in memory |
//! | 2 | `recent` | short histories in each node's memory |
//! | 2 | `text` | wording that messages share |
//! | 2 | `time` | the cluster's clocks |
//! | 2 | `work` | the progress of long work, such as copies and scrubs |
//! | 1 | `limits` | fixed limits and timeouts |

pub(crate) mod background;
pub(crate) mod codec;
pub(crate) mod disk;
pub(crate) mod health;
pub(crate) mod history;
pub(crate) mod limits;
pub(crate) mod recent;
pub(crate) mod text;
pub(crate) mod time;
pub(crate) mod work;
