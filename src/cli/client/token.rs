//! Finds the token that a command sends. It is never an argument, since all users of a machine can see those.

use std::ffi::OsString;
use std::path::Path;

use clap::Args;
use weir_auth::secret::{Secret, is_given_for_path};
use weir_server::config::Config;
use weir_server::text::{self, Place};

use crate::client::SERVER_HEADING;
use crate::client::error::ClientError;

/// Where the token is.
#[derive(Debug, Clone, Args, Default)]
pub(crate) struct TokenArgs {
    /// A file with the bearer token; by default WEIR_TOKEN_FILE or WEIR_TOKEN, which go to no other server than the one
    /// of the flags or variables
    #[arg(long, global = true, help_heading = SERVER_HEADING, value_name = "FILE")]
    // clap refuses an empty `PathBuf`, but an empty variable in a script counts as absent.
    token_file: Option<OsString>,
}

/// The credentials of a command.
#[derive(Debug, Default)]
pub(crate) struct Credentials {
    /// `None` to try without one.
    pub(crate) token: Option<Secret<String>>,
    /// Why a file had no token, to show if authentication is required.
    pub(crate) unreadable: Option<String>,
}

impl Credentials {
    /// An empty file is no error yet, as the server may need no token.
    fn in_file(path: &Path) -> Result<Self, ClientError> {
        let token = read(path)?;
        if token.expose().is_empty() {
            return Ok(Self::none(format!("the token file {} is empty", path.display())));
        }
        Ok(token.into())
    }

    fn none(reason: String) -> Self {
        Self {
            token: None,
            unreadable: Some(reason),
        }
    }
}

impl From<Secret<String>> for Credentials {
    fn from(token: Secret<String>) -> Self {
        Self {
            token: Some(token),
            unreadable: None,
        }
    }
}

impl TokenArgs {
    fn named_file(&self) -> Option<OsString> {
        self.token_file.clone().filter(|path| !path.is_empty())
    }

    /// The token for a server that only a stream's URL names. Anybody may have sent that URL, so it gets no token but that of
    /// `--token-file`.
    pub(crate) fn find_for_other_server(&self) -> Result<Credentials, ClientError> {
        match self.named_file() {
            Some(path) => Credentials::in_file(Path::new(&path)),
            None => Ok(Credentials::none(
                "no token was sent, as the URL names another server than --url or WEIR_URL: set one of them to it, \
                 or pass --token-file"
                    .to_owned(),
            )),
        }
    }

    /// The token: from the file, or else from `WEIR_TOKEN`, or else from the local server's configuration. The
    /// server's token allows everything, so it is sent to this machine only.
    ///
    /// # Errors
    /// When the file of this command cannot be read.
    pub(crate) fn find(&self, is_this_machine: bool) -> Result<Credentials, ClientError> {
        let path = self.named_file().or_else(|| std::env::var_os("WEIR_TOKEN_FILE"));
        if let Some(path) = path.filter(|path| !path.is_empty()) {
            return Credentials::in_file(Path::new(&path));
        }
        let variable = std::env::var("WEIR_TOKEN").unwrap_or_default();
        let token = text::value(&variable, Place::Environment);
        if !token.is_empty() {
            return Ok(Secret::new(token.to_owned()).into());
        }
        if !is_this_machine {
            return Ok(Credentials::default());
        }
        // If the configuration is invalid or unreadable for this user, try without a token.
        let Some(path) = Config::of_local_server().and_then(|config| config.auth_token_file) else {
            return Ok(Credentials::default());
        };
        // A relative path depends on the working directory, so errors show the absolute one.
        let path = std::path::absolute(&path).unwrap_or(path);
        Ok(Credentials::in_file(&path)
            .unwrap_or_else(|error| Credentials::none(format!("the server's auth_token_file {error}"))))
    }
}

pub(super) fn read(path: &Path) -> Result<Secret<String>, ClientError> {
    if is_given_for_path(path) {
        let text = "there is no such token file: give its path, not the token";
        return Err(ClientError::BadInput(text.to_owned()));
    }
    let token = text::read(path).map_err(|cause| ClientError::Input {
        path: path.to_owned(),
        cause,
    })?;
    Ok(Secret::new(token.trim().to_owned()))
}
