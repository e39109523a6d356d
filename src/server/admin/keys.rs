//! The key that signs webhooks.

use weir_admin_api::subscriptions::NextKey;
use weir_admin_api::{NoArguments, routes};

use super::problem::Problem;
use super::routing::{Call, Routes};

pub(super) fn add_to(router: &mut Routes) {
    router.add(rotate);
}

async fn rotate(call: Call<routes::RotateSigningKey>, _: NoArguments) -> Result<NextKey, Problem> {
    let weir_cluster::NextKey { id, signs_in_ms } = call.node()?.subscriptions.rotate_signing_key().await?;
    tracing::info!(key = id, signs_in_ms, "published a new webhook signing key");
    Ok(NextKey {
        next_key: id,
        signs_in_seconds: signs_in_ms.div_ceil(1000),
    })
}
