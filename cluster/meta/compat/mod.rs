//! Released items that the product no longer uses. They are adapters over [`Command`].

mod alone;
mod convert;
mod encode;
mod types;

pub use alone::leave_others;
pub use types::{Detail, ExtendedCommand, HistoryCommand, LeadershipCommand, MetaCommand, MetaOutcome, SplitCommand};

use crate::internal::{Command, Space, StartMove, necessary_moves, optional_moves, startable_moves};
use crate::{MetaError, MetaState};

impl MetaState {
    /// Applies a command. The result depends only on the state and the command. The version increases by one if the state
    /// changes.
    ///
    /// # Errors
    /// Why the command failed. The state is then unchanged.
    pub fn apply(&mut self, command: MetaCommand) -> Result<MetaOutcome, MetaError> {
        self.apply_extended(command.into())
    }

    /// As [`Self::apply`], for a command of any version.
    pub fn apply_extended(&mut self, command: ExtendedCommand) -> Result<MetaOutcome, MetaError> {
        self.execute(Command::from(command)).map(MetaOutcome::from)
    }
}

/// Commands for new moves that bring all replicas onto active nodes, as long as fewer than `max_parallel` moves are in
/// progress. They succeed when applied in order.
pub fn next_moves(state: &MetaState, max_parallel: usize) -> Vec<MetaCommand> {
    as_commands(necessary_moves(state, &Space::default(), max_parallel))
}

/// Like [`next_moves`], without the groups that have lost their majority.
pub fn feasible_moves(state: &MetaState, max_parallel: usize) -> Vec<MetaCommand> {
    as_commands(startable_moves(state, &Space::default(), max_parallel))
}

/// Like [`next_moves`], for moves that spread groups over more zones and then even out the slots per node.
pub fn rebalance_moves(state: &MetaState, max_parallel: usize) -> Vec<MetaCommand> {
    as_commands(optional_moves(state, &Space::default(), max_parallel))
}

fn as_commands(moves: Vec<StartMove>) -> Vec<MetaCommand> {
    let command = |StartMove { group, from, to }| MetaCommand::StartMove { group, from, to };
    moves.into_iter().map(command).collect()
}
