//! What a wrapper passes on unchanged to the backend in its field `backend`.

/// Implements [`Maintenance`](crate::contract::Maintenance), and [`Backend`](super::Backend) with these methods for `commit` and
/// `subscribe_to`.
macro_rules! wrap_backend {
    ($wrapper:ident { $($own:tt)+ }) => {
        impl<B: Backend> Backend for $wrapper<B> {
            $($own)+

            fn view<T>(&self, read: impl FnOnce(&dyn super::View) -> Result<T, StorageError>) -> Result<T, StorageError> {
                self.backend.view(read)
            }

            fn committed_position(&self) -> Result<Option<bytes::Bytes>, StorageError> {
                self.backend.committed_position()
            }

            fn committed_rules(&self) -> Result<crate::types::version::RulesVersion, StorageError> {
                self.backend.committed_rules()
            }

            fn committed_ownership(&self) -> std::sync::Arc<crate::types::split::Ownership> {
                self.backend.committed_ownership()
            }

            fn serve<T, E: weir_protocol::AsFault>(
                &self,
                stream: Option<&StreamName>,
                read: impl FnOnce(&dyn super::View) -> Result<T, E>,
            ) -> Result<T, E> {
                self.backend.serve(stream, read)
            }
        }

        impl<B: Backend> crate::contract::Maintenance for $wrapper<B> {
            fn checkpoint(&self) -> Result<(), StorageError> {
                self.backend.checkpoint()
            }

            fn maintain(&self) -> Result<bool, StorageError> {
                self.backend.maintain()
            }

            fn erase(&self, erasure: &mut crate::types::erasure::Erasure) -> Result<(), StorageError> {
                self.backend.erase(erasure)
            }

            fn scrub(
                &self,
                cursor: &mut crate::types::damage::ScrubCursor,
                max_bytes: u64,
            ) -> Result<crate::types::damage::Scrubbed, StorageError> {
                self.backend.scrub(cursor, max_bytes)
            }

            fn damage(&self) -> Option<crate::types::damage::Damage> {
                self.backend.damage()
            }

            fn may_block(&self) -> bool {
                self.backend.may_block()
            }
        }
    };
}

pub(super) use wrap_backend;
