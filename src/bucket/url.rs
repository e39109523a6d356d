//! The address of a path in a bucket.

use std::fmt;
use std::str::FromStr;

use object_store::path::Path;

use crate::error::BucketError;

const SCHEME: &str = "s3://";

/// `s3://bucket` or `s3://bucket/path`. As with the AWS command line, the path is taken literally.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BucketUrl {
    pub(crate) bucket: String,
    pub(crate) path: Path,
}

impl BucketUrl {
    /// The path of a key below this one.
    pub(crate) fn key(&self, key: &str) -> Result<Path, BucketError> {
        Path::parse(format!("{}/{key}", self.path)).map_err(|error| BucketError::Invalid(error.to_string()))
    }
}

impl FromStr for BucketUrl {
    type Err = BucketError;

    fn from_str(text: &str) -> Result<Self, BucketError> {
        // The text is not repeated, as it may have a password.
        let invalid =
            |why: &str| BucketError::Invalid(format!("a bucket's URL must look like s3://bucket/path: {why}"));
        let scheme = text.split_at_checked(SCHEME.len());
        let Some((_, rest)) = scheme.filter(|(scheme, _)| scheme.eq_ignore_ascii_case(SCHEME)) else {
            return Err(invalid("set AWS_ENDPOINT_URL to use a server other than Amazon's"));
        };
        let (bucket, path) = rest.split_once('/').unwrap_or((rest, ""));
        let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '-' | '.' | '_');
        if !bucket.starts_with(|first: char| first.is_ascii_alphanumeric()) || !bucket.chars().all(is_allowed) {
            return Err(invalid(
                "a bucket's name may contain only letters, digits, '-', '.' and '_'; hosts and keys belong in the \
                 AWS_* variables",
            ));
        }
        if path.contains(['?', '#']) {
            return Err(invalid("options belong in the AWS_* variables"));
        }
        Ok(Self {
            bucket: bucket.to_owned(),
            path: Path::parse(path).map_err(|_| {
                invalid("the path must not contain an empty segment, a '.' or '..' segment, or a control character")
            })?,
        })
    }
}

impl fmt::Display for BucketUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{SCHEME}{}", self.bucket)?;
        self.path.parts().try_for_each(|part| write!(f, "/{}", part.as_ref()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parse_normalizes_url() {
        for (text, canonical, key) in [
            ("s3://b-1", "s3://b-1", "x/y"),
            ("s3://b-1/", "s3://b-1", "x/y"),
            ("S3://b.1/a/b/", "s3://b.1/a/b", "a/b/x/y"),
            ("s3://b/é 1%", "s3://b/é 1%", "é 1%/x/y"),
        ] {
            let url: BucketUrl = text.parse().unwrap();
            assert_eq!(url.to_string(), canonical);
            assert_eq!(url.key("x/y").unwrap().as_ref(), key);
        }
    }

    #[test]
    fn parse_rejects_invalid_url_without_quoting() {
        for text in [
            "bucket",
            "s3://",
            "s3:///a",
            "s3://../a",
            "gs://b",
            "https://b.s3.amazonaws.com",
            "s3://minio:9000/b",
            "s3://key:secret@b",
            "s3://b/a//c",
            "s3://b/../c",
            "s3://b/a?secret=1",
        ] {
            let error = text.parse::<BucketUrl>().unwrap_err().to_string();
            assert!(
                error.contains("s3://bucket/path") && !error.contains("secret"),
                "{text}: {error}"
            );
        }
    }
}
