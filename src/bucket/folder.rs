//! Files in a directory or in a bucket, behind one blocking interface.

use std::fs::{self, File};
use std::io::{self, BufReader, Read, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use crate::download::Download;
use crate::remote::Remote;
use crate::upload::Upload;
use crate::{BucketError, BucketUrl};

/// A file or a folder in a [`Folder`].
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Entry {
    /// Its name in the folder.
    pub name: String,
    /// A file's size; `None` for a folder.
    pub bytes: Option<u64>,
}

/// A directory, or a path in a bucket.
#[derive(Debug, Clone)]
pub struct Folder {
    path: PathBuf,
    s3: Option<Remote>,
}

impl Folder {
    /// A directory.
    #[must_use]
    pub fn directory(path: &Path) -> Self {
        Self {
            path: path.to_owned(),
            s3: None,
        }
    }

    /// A path in a bucket, configured by the `AWS_*` variables.
    ///
    /// # Errors
    /// [`BucketError::Invalid`].
    pub fn bucket(url: BucketUrl) -> Result<Self, BucketError> {
        Ok(Self {
            path: url.to_string().into(),
            s3: Some(Remote::from_env(url)?),
        })
    }

    /// A bucket if the text looks like a URL, and otherwise a directory.
    ///
    /// # Errors
    /// [`BucketError::Invalid`].
    pub fn parse(text: &Path) -> Result<Self, BucketError> {
        match text.to_str() {
            Some(url) if url.contains("://") || url.starts_with("s3:/") => Self::bucket(url.parse()?),
            _ => Ok(Self::directory(text)),
        }
    }

    /// The directory, or the URL.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Whether it is in a bucket.
    #[must_use]
    pub fn is_bucket(&self) -> bool {
        self.s3.is_some()
    }

    /// A folder in this one.
    ///
    /// # Errors
    /// If no folder can have the name.
    pub fn join(&self, name: &str) -> io::Result<Self> {
        let mut joined = self.clone();
        joined.path.push(name);
        if let Some(s3) = &mut joined.s3 {
            s3.url.path = s3.url.key(name)?;
        }
        Ok(joined)
    }

    /// The parent folder, if the path has one.
    #[must_use]
    pub fn parent(&self) -> Option<Self> {
        let mut parent = self.clone();
        if let Some(s3) = &mut parent.s3 {
            s3.url.path = s3.url.path.parent()?;
        }
        let has_parent = parent.path.pop();
        if has_parent && parent.path.as_os_str().is_empty() {
            parent.path.push(".");
        }
        (parent.path != self.path).then_some(parent)
    }

    /// The names of its files and folders, sorted. A missing folder has none.
    ///
    /// # Errors
    /// [`io::Error`].
    pub fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.entries()?.into_iter().map(|entry| entry.name).collect())
    }

    /// As [`Folder::list`], with sizes.
    ///
    /// # Errors
    /// [`io::Error`], of kind `PermissionDenied` without the right to list.
    pub fn entries(&self) -> io::Result<Vec<Entry>> {
        self.entries_after("")
    }

    /// The [entries](Folder::entries) whose names sort after `name`. A bucket sends only those.
    ///
    /// # Errors
    /// As [`Folder::entries`].
    pub fn entries_after(&self, name: &str) -> io::Result<Vec<Entry>> {
        let mut entries = match &self.s3 {
            Some(s3) => s3.list(name)?,
            None => list_directory(&self.path)?,
        };
        entries.retain(|entry| entry.name.as_str() > name);
        entries.sort();
        Ok(entries)
    }

    /// Opens a file, and returns its size too.
    ///
    /// # Errors
    /// [`io::Error`], of kind `NotFound` if it is missing.
    pub fn open(&self, name: &str) -> io::Result<(Box<dyn Read + Send>, u64)> {
        if let Some(s3) = &self.s3 {
            let (download, size) = Download::open(s3, name, None)?;
            return Ok((Box::new(download), size));
        }
        let file = File::open(self.path.join(name))?;
        let size = file.metadata()?.len();
        Ok((Box::new(BufReader::new(file)), size))
    }

    /// Reads a small file.
    ///
    /// # Errors
    /// As [`Folder::open`].
    pub fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        let mut data = Vec::new();
        let (mut file, _) = self.open(name)?;
        file.read_to_end(&mut data)?;
        Ok(data)
    }

    /// Reads a part of a file.
    ///
    /// # Errors
    /// As [`Folder::open`], and if the file ends before the part does.
    pub fn read_range(&self, name: &str, range: Range<u64>) -> io::Result<Vec<u8>> {
        let bytes = usize::try_from(range.end.saturating_sub(range.start)).map_err(io::Error::other)?;
        let mut data = vec![0; bytes];
        match &self.s3 {
            Some(s3) => Download::open(s3, name, Some(range))?.0.read_exact(&mut data)?,
            None => File::open(self.path.join(name))?.read_exact_at(&mut data, range.start)?,
        }
        Ok(data)
    }

    /// Creates or replaces a file.
    ///
    /// # Errors
    /// [`io::Error`].
    pub fn create(&self, name: &str) -> io::Result<FileWriter> {
        Ok(FileWriter(match &self.s3 {
            Some(s3) => Target::Object(Box::new(Upload::new(s3, name, false)?)),
            None => Target::File(File::create(self.path.join(name))?),
        }))
    }

    /// Creates a file that must not exist. A server without conditional writes replaces an existing file anyway.
    ///
    /// # Errors
    /// [`io::Error`]. If the file exists, this or [`FileWriter::finish`] fails with the kind `AlreadyExists`.
    pub fn create_new(&self, name: &str) -> io::Result<FileWriter> {
        Ok(FileWriter(match &self.s3 {
            Some(s3) => Target::Object(Box::new(Upload::new(s3, name, true)?)),
            None => Target::File(File::create_new(self.path.join(name))?),
        }))
    }

    /// Writes a file in one piece.
    ///
    /// # Errors
    /// [`io::Error`].
    pub fn write(&self, name: &str, data: &[u8]) -> io::Result<()> {
        let mut file = self.create(name)?;
        file.write_all(data)?;
        file.finish()
    }

    /// Removes a file.
    ///
    /// # Errors
    /// [`io::Error`].
    pub fn remove(&self, name: &str) -> io::Result<()> {
        match &self.s3 {
            Some(s3) => s3.remove(name),
            None => fs::remove_file(self.path.join(name)),
        }
    }
}

fn list_directory(path: &Path) -> io::Result<Vec<Entry>> {
    let entries = match fs::read_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    entries.map(|entry| entry.map(describe_entry)).collect()
}

fn describe_entry(entry: fs::DirEntry) -> Entry {
    let name = entry.file_name().to_string_lossy().into_owned();
    let bytes = match fs::metadata(entry.path()) {
        Ok(metadata) if metadata.is_dir() => None,
        Ok(metadata) => Some(metadata.len()),
        // A dangling link, or a file that was just removed, counts as an empty file.
        Err(_) => Some(0),
    };
    Entry { name, bytes }
}

/// A file that is being written. It is complete after [`FileWriter::finish`].
pub struct FileWriter(Target);

enum Target {
    File(File),
    Object(Box<Upload>),
}

impl FileWriter {
    /// Makes the file durable.
    ///
    /// # Errors
    /// [`io::Error`].
    pub fn finish(self) -> io::Result<()> {
        match self.0 {
            Target::File(file) => file.sync_all(),
            Target::Object(upload) => upload.finish(),
        }
    }

    fn target(&mut self) -> &mut dyn Write {
        match &mut self.0 {
            Target::File(file) => file,
            Target::Object(upload) => upload,
        }
    }
}

impl Write for FileWriter {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        self.target().write(data)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.target().flush()
    }
}
