//! The flags for connecting to an admin port.

use clap::Args;
use weir_auth::secret::Redacted;

use crate::client::{ApiClient, ClientError, SERVER_HEADING, TokenArgs, or_default};
use crate::trust::TrustArgs;

pub(crate) const DEFAULT: &str = "http://127.0.0.1:4439";

/// Where the admin API is.
#[derive(Debug, Clone, Args)]
struct AdminUrl {
    /// The admin address of any node, or those of several separated by commas
    #[arg(
        long,
        global = true,
        // An advised command has an address, and its reader may add another.
        overrides_with = "admin_url",
        help_heading = SERVER_HEADING,
        env = "WEIR_ADMIN_URL",
        hide_env_values = true,
        value_name = "URL",
        default_value = DEFAULT
    )]
    admin_url: Redacted<String>,
}

/// The flags of a command that uses the admin API.
#[derive(Debug, Clone, Args)]
pub(crate) struct AdminArgs {
    #[command(flatten)]
    url: AdminUrl,
    #[command(flatten)]
    pub(crate) trust: TrustArgs,
    #[command(flatten)]
    pub(crate) login: TokenArgs,
}

impl AdminArgs {
    /// See [`ApiClient::new`].
    pub(crate) fn client(&self) -> Result<ApiClient, ClientError> {
        let client = ApiClient::for_admin(or_default(&self.url.admin_url, DEFAULT), &self.trust, &self.login)?;
        crate::advice::record_connection(&client.urls());
        Ok(client)
    }
}
