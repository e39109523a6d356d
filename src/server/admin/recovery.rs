//! Continuing with the surviving nodes. Both routes work without a majority.

use axum::http::StatusCode;
use weir_admin_api::recovery::{RecoveryPlan, RecoveryProgress, RecoveryRequest};
use weir_admin_api::routes;

use super::problem::Problem;
use super::routing::{Call, Routes};

pub(super) fn add_to(router: &mut Routes) {
    router.add(progress);
    router.add_with_status(recover, |plan| {
        if plan.is_applied {
            StatusCode::ACCEPTED
        } else {
            StatusCode::OK
        }
    });
}

async fn recover(call: Call<routes::RecoverCluster>, request: RecoveryRequest) -> Result<RecoveryPlan, Problem> {
    Ok(call.node()?.recovery.recover(request).await?.into())
}

async fn progress(call: Call<routes::GetRecovery>, _: ()) -> Result<RecoveryProgress, Problem> {
    let node = call.node()?;
    Ok(RecoveryProgress {
        recovery: node.recovery.last(),
        refusal: node.recovery.refusal().map(str::to_owned),
    })
}
