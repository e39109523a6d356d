//! Files in a directory or in a bucket, behind one blocking interface.

use std::fs::{self, File};
use std::io::{self, BufReader, Read, Write};
use std::path::{Path, PathBuf};

use object_store::ObjectStore as _;

use crate::transfer::{Download, Upload, start};
use crate::{Bucket as _, BucketError, BucketUrl, S3};

/// How often a request is retried. That takes some 15 s, which is little beside a transfer that has to begin anew.
const MAX_RETRIES: usize = 8;

/// A directory, or a path in a bucket.
#[derive(Debug, Clone)]
pub struct Folder {
    path: PathBuf,
    s3: Option<S3>,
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
            s3: Some(S3::with_retries(url, MAX_RETRIES)?),
        })
    }

    /// A bucket if the text looks like a URL, and otherwise a directory.
    ///
    /// # Errors
    /// [`BucketError::Invalid`].
    pub fn parse(text: &Path) -> Result<Self, BucketError> {
        match text
            .to_str()
            .filter(|text| text.contains("://") || text.starts_with("s3:/"))
        {
            Some(url) => Self::bucket(url.parse()?),
            None => Ok(Self::directory(text)),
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

    /// The names of its files and folders, sorted. A missing folder has none.
    ///
    /// # Errors
    /// [`io::Error`].
    pub fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        if let Some(S3 { store, url, .. }) = self.s3.clone() {
            let own = url.path.clone();
            let listed = start(async move { store.list_with_delimiter(Some(&url.path)).await })?.wait()?;
            let paths = listed.objects.into_iter().map(|object| object.location);
            // Consoles store a folder as an empty object with the folder's name.
            let paths = paths.chain(listed.common_prefixes).filter(|path| *path != own);
            names.extend(paths.filter_map(|path| path.filename().map(str::to_owned)));
        } else if self.path.exists() {
            for entry in fs::read_dir(&self.path)? {
                names.push(entry?.file_name().to_string_lossy().into_owned());
            }
        }
        names.sort();
        Ok(names)
    }

    /// Opens a file, and returns its size too.
    ///
    /// # Errors
    /// [`io::Error`], of kind `NotFound` if it is missing.
    pub fn open(&self, name: &str) -> io::Result<(Box<dyn Read + Send>, u64)> {
        if let Some(s3) = &self.s3 {
            let (download, size) = Download::open(s3, name)?;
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
        self.open(name)?.0.read_to_end(&mut data)?;
        Ok(data)
    }

    /// Creates or replaces a file.
    ///
    /// # Errors
    /// [`io::Error`].
    pub fn create(&self, name: &str) -> io::Result<FileWriter> {
        Ok(FileWriter(match &self.s3 {
            Some(s3) => Target::Object(Box::new(Upload::new(s3, name)?)),
            None => Target::File(File::create(self.path.join(name))?),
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
        let Some(s3) = self.s3.clone() else {
            return fs::remove_file(self.path.join(name));
        };
        let name = name.to_owned();
        Ok(start(async move { Ok(s3.delete(&name).await) })?.wait()??)
    }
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
