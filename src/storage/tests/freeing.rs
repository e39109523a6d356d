//! What one step of freeing deleted and trimmed data costs in the redb backend.

use weir_storage::RulesVersion;
use weir_storage::command::Command;
use weir_storage::contract::{Maintenance as _, Queries as _};

use crate::commands;
use crate::counted::CountedFiles;
use crate::damage::apply;
use crate::support::{CreateWords as _, message, name, noise, offset, text_stream};

#[test]
fn step_reads_a_bounded_part_of_a_cold_store() {
    type DropData = fn(&str, usize) -> Command;
    let cases: [(usize, usize, DropData); 3] = [
        (1, 16 << 20, |stream, _| commands::delete(name(stream))),
        (1, 16 << 20, |stream, bytes| {
            commands::trim(name(stream), offset(bytes as u64))
        }),
        (600, 3000, |stream, _| commands::delete(name(stream))),
    ];
    for (streams, bytes, drop_data) in cases {
        let (dir, files) = (tempfile::tempdir().unwrap(), CountedFiles::default());
        let path = dir.path().join("store");
        let names = || (0..streams).map(|number| number.to_string());
        let store = files.open_store(&path);
        apply(&store, [commands::upgrade(RulesVersion::NEWEST)]);
        let create = text_stream().with(message(&noise(bytes)));
        apply(
            &store,
            names().map(|stream| commands::create(name(&stream), create.clone())),
        );
        apply(&store, names().map(|stream| drop_data(&stream, bytes)));
        drop(store);

        let store = files.open_store(&path);
        let mut has_more = true;
        while has_more {
            files.take();
            has_more = store.maintain().unwrap();
            let step = files.take();
            assert!(step.read_bytes < 5 << 20 && step.reads < 150, "{streams}: {step:?}");
        }
        let freed_bytes = 2 * store.replica().unwrap().reusable_bytes();
        assert!(freed_bytes >= (streams * bytes) as u64, "{streams}: {freed_bytes}");
    }
}
