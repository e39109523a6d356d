//! Small files that are replaced as a whole.

use std::io;
use std::path::Path;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use weir_journal::Disk;

use super::damage;

/// Version of the file's format. Version 1 is not written to the file, as programs that read only that one refuse unknown
/// fields.
const FORMAT: u32 = 1;

/// The part of the file that all formats have in common.
#[derive(Debug, Deserialize)]
struct Versioned {
    #[serde(default = "first_format")]
    format: u32,
}

const fn first_format() -> u32 {
    1
}

/// The file's content: the identity and its checksum. Without the checksum, a damaged UUID or node id would look valid.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Sealed<'a> {
    crc32c: u32,
    #[serde(borrow)]
    identity: &'a RawValue,
}

/// Encodes a small file's content, with a checksum.
pub(crate) fn seal(content: &impl Serialize) -> io::Result<Vec<u8>> {
    let text = serde_json::to_string_pretty(content)?;
    let sealed = Sealed {
        crc32c: crc32c::crc32c(text.as_bytes()),
        identity: serde_json::from_str(&text)?,
    };
    Ok(serde_json::to_vec(&sealed)?)
}

/// Decodes the result of [`seal`].
pub(crate) fn unseal<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    let damaged = |error: serde_json::Error| damage(format!("it is damaged: {error}"));
    let Versioned { format } = serde_json::from_slice(bytes).map_err(damaged)?;
    if format > FORMAT {
        let newer = format!("a newer Weir wrote it: it has format {format}, but this binary supports {FORMAT}");
        return Err(io::Error::new(io::ErrorKind::InvalidData, newer));
    }
    let sealed: Sealed<'_> = serde_json::from_slice(bytes).map_err(damaged)?;
    if crc32c::crc32c(sealed.identity.get().as_bytes()) != sealed.crc32c {
        return Err(damage("it is damaged: its checksum is wrong"));
    }
    serde_json::from_str(sealed.identity.get()).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// Replaces a file atomically and durably. After a crash, it has either the old or the new content.
pub(crate) fn write_atomically(disk: &dyn Disk, dir: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    let temporary = dir.join(format!("{name}.new"));
    let file = match disk.create(&temporary) {
        // The directory was deleted. A running node has everything that it contained, so it is created again.
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            disk.create_dir(dir)?;
            disk.create(&temporary)?
        }
        file => file?,
    };
    file.write_at(bytes, 0)?;
    file.sync()?;
    disk.rename(&temporary, &dir.join(name))?;
    disk.sync_dir(dir)
}

/// Reads a whole file, which must be small.
pub(crate) fn read(disk: &dyn Disk, path: &Path) -> io::Result<Vec<u8>> {
    let file = disk.open(path)?;
    file.forget_cached();
    let mut bytes = vec![0; usize::try_from(file.size()?).map_err(|_| io::ErrorKind::FileTooLarge)?];
    file.read_at(&mut bytes, 0)?;
    Ok(bytes)
}
