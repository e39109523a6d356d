//! Finds the token that a command sends. It is never an argument, since all users of a machine can see those.

use std::path::{Path, PathBuf};

use clap::Args;
use weir_server::config::Config;
use weir_server::text::{self, Place};

use crate::client::SERVER_HEADING;
use crate::client::error::ClientError;

/// Where the token is.
#[derive(Debug, Args, Default)]
pub(crate) struct TokenArgs {
    /// A file with the bearer token; or set WEIR_TOKEN to the token itself
    #[arg(
        long,
        global = true,
        help_heading = SERVER_HEADING,
        env = "WEIR_TOKEN_FILE",
        hide_env_values = true,
        value_name = "FILE"
    )]
    token_file: Option<PathBuf>,
}

/// The credentials of a command.
#[derive(Debug, Default)]
pub(crate) struct Found {
    /// `None` to try without one.
    pub(crate) token: Option<String>,
    /// Why the token of the local server's configuration could not be read, to show if authentication is required.
    pub(crate) unreadable: Option<String>,
}

impl From<String> for Found {
    fn from(token: String) -> Self {
        Self {
            token: Some(token),
            unreadable: None,
        }
    }
}

impl TokenArgs {
    /// For a command without the flag.
    pub(crate) fn from_environment() -> Self {
        Self {
            token_file: std::env::var_os("WEIR_TOKEN_FILE").map(PathBuf::from),
        }
    }

    /// The token: from the file, or else from `WEIR_TOKEN`, or else the one of the server's own configuration. That one
    /// allows everything, so it is sent to this machine only.
    ///
    /// # Errors
    /// When the file of this command cannot be read.
    pub(crate) fn find(&self, is_this_machine: bool) -> Result<Found, ClientError> {
        if let Some(path) = self.token_file.as_deref().filter(|path| !path.as_os_str().is_empty()) {
            return read(path).map(Found::from);
        }
        let variable = std::env::var("WEIR_TOKEN").unwrap_or_default();
        let token = text::value(&variable, Place::Environment);
        if !token.is_empty() {
            return Ok(token.to_owned().into());
        }
        if !is_this_machine {
            return Ok(Found::default());
        }
        // If the configuration is invalid or unreadable for this user, try without a token.
        let Some(path) = Config::of_local_server().and_then(|config| config.auth_token_file) else {
            return Ok(Found::default());
        };
        // A relative path means another file in another directory.
        let path = std::path::absolute(&path).unwrap_or(path);
        Ok(read(&path).map_or_else(
            |error| Found {
                token: None,
                unreadable: Some(format!("the server's auth_token_file {error}")),
            },
            Found::from,
        ))
    }
}

pub(super) fn read(path: &Path) -> Result<String, ClientError> {
    let token = text::read(path).map_err(|cause| ClientError::Input {
        path: path.to_owned(),
        cause,
    })?;
    Ok(token.trim().to_owned())
}
