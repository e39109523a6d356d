//! The option for the address of an admin port.

use clap::Args;

use crate::client::SERVER_HEADING;

pub(crate) const DEFAULT: &str = "http://127.0.0.1:4439";

/// Where the admin API is.
#[derive(Debug, Args)]
pub(crate) struct AdminUrl {
    /// The admin address of any node
    #[arg(
        long,
        global = true,
        help_heading = SERVER_HEADING,
        env = "WEIR_ADMIN_URL",
        hide_env_values = true,
        value_name = "URL",
        default_value = DEFAULT
    )]
    admin_url: String,
}

impl AdminUrl {
    /// The address.
    pub(crate) fn get(&self) -> &str {
        // An empty variable counts as absent.
        match self.admin_url.as_str() {
            "" => DEFAULT,
            url => url,
        }
    }
}
