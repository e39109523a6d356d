//! An export of a cold store announces its reads, so that they overlap.

use bytes::Bytes;
use weir_storage::RulesVersion;
use weir_storage::contract::Queries as _;

use crate::commands;
use crate::counted::CountedFiles;
use crate::damage::apply;
use crate::support::{CreateWords as _, message, name, noise, text_stream};

#[test]
fn export_waits_for_few_of_its_reads() {
    // Most pages have rows in the first case, and the streams' records in the second.
    for (streams, name_bytes, message_bytes) in [(1000, 10, 5000), (6000, 400, 1)] {
        let (dir, files) = (tempfile::tempdir().unwrap(), CountedFiles::default());
        let path = dir.path().join("store");
        let store = files.open_store(&path);
        apply(&store, [commands::upgrade(RulesVersion::NEWEST)]);
        let create = text_stream().with(message(&noise(message_bytes)));
        let names = (0..streams).map(|number| name(&format!("{number:x<name_bytes$}")));
        apply(&store, names.map(|name| commands::create(name, create.clone())));
        drop(store);

        let store = files.open_store(&path);
        let export = store.replica().unwrap().export().unwrap();
        files.take();
        let mut next = Some(Bytes::new());
        while let Some(cursor) = next {
            (_, next) = export.piece(&cursor, 1 << 20).unwrap();
        }
        let counts = files.take();
        assert!(counts.reads > 500, "{streams}: {counts:?}");
        assert!(counts.cold_reads < counts.reads / 20, "{streams}: {counts:?}");
    }
}
