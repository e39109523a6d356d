//! `/v1/node`: the version, platform and settings of this process, for bug reports.

use weir_admin_api::nodes::Process;
use weir_admin_api::routes;

use super::problem::Problem;
use super::routing::{Call, Routes};
use crate::config::shared;

pub(super) fn add_to(router: &mut Routes) {
    router.add(node);
}

async fn node(call: Call<routes::GetNode>, _: ()) -> Result<Process, Problem> {
    let settings = &*call.admin.settings;
    let shared = shared::for_new_node(settings).into_iter();
    Ok(Process {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        os: std::env::consts::OS.to_owned(),
        arch: std::env::consts::ARCH.to_owned(),
        cpus: std::thread::available_parallelism().map_or(1, usize::from),
        settings: settings
            .iter()
            .map(|(key, value)| ((*key).to_owned(), value.clone()))
            .collect(),
        shared_settings: shared.map(|(key, value)| (key.to_owned(), value.to_owned())).collect(),
    })
}
