//! The operations on subscriptions.

use serde_json::json;
use weir_subscription::json;

use super::components::{header, text};
use super::model::{Operation, Path, Response};
use super::schemas::Schemas;

const TAG: &str = "Subscriptions";

pub(super) fn paths(schemas: &mut Schemas) -> Vec<(&'static str, Path)> {
    vec![
        (
            "/v1/subscriptions",
            Path::new(TAG, [("get", list_subscriptions(schemas, "listSubscriptions"))]),
        ),
        (
            "/v1/stream/__ds/subscriptions",
            Path::new(
                TAG,
                [("get", list_subscriptions(schemas, "listSubscriptionsBelowRoot"))],
            ),
        ),
        (
            "/v1/stream/__ds/subscriptions/{id}",
            Path::new(
                TAG,
                [
                    ("put", create_subscription(schemas)),
                    ("get", get_subscription(schemas)),
                    ("delete", delete_subscription()),
                ],
            )
            .parameters(&["id"]),
        ),
        (
            "/v1/stream/__ds/subscriptions/{id}/update",
            Path::new(TAG, [("post", update_subscription(schemas))]),
        ),
        (
            "/v1/stream/__ds/subscriptions/{id}/answers",
            Path::new(TAG, [("get", list_answers(schemas))]),
        ),
        (
            "/v1/stream/__ds/subscriptions/{id}/streams",
            Path::new(TAG, [("post", link_streams(schemas))]),
        ),
        (
            "/v1/stream/__ds/subscriptions/{id}/streams/{name}",
            Path::new(TAG, [("delete", unlink_stream())]),
        ),
        (
            "/v1/stream/__ds/subscriptions/{id}/claim",
            Path::new(TAG, [("post", claim_wake(schemas))]),
        ),
        (
            "/v1/stream/__ds/subscriptions/{id}/ack",
            Path::new(
                TAG,
                [(
                    "post",
                    acknowledge(
                        schemas,
                        "acknowledgeWake",
                        "Acknowledge offsets of a claimed wake, and extend its lease",
                    ),
                )],
            ),
        ),
        (
            "/v1/stream/__ds/subscriptions/{id}/callback",
            Path::new(
                TAG,
                [(
                    "post",
                    acknowledge(
                        schemas,
                        "acknowledgeWebhook",
                        "Acknowledge offsets of a webhook's wake, and extend its lease",
                    ),
                )],
            ),
        ),
        (
            "/v1/stream/__ds/subscriptions/{id}/release",
            Path::new(TAG, [("post", release_wake(schemas))]),
        ),
        (
            "/v1/stream/__ds/subscriptions/{id}/take",
            Path::new(TAG, [("post", take_streams(schemas))]),
        ),
        (
            "/v1/stream/__ds/subscriptions/{id}/report",
            Path::new(TAG, [("post", report_progress(schemas))]),
        ),
        (
            "/v1/stream/__ds/subscriptions/{id}/retry",
            Path::new(TAG, [("post", retry_streams(schemas))]),
        ),
        (
            "/v1/stream/__ds/subscriptions/{id}/skip",
            Path::new(TAG, [("post", skip_message(schemas))]),
        ),
        (
            "/v1/stream/__ds/jwks.json",
            Path::new(TAG, [("get", get_signing_keys(schemas))]),
        ),
    ]
}

fn list_subscriptions(schemas: &mut Schemas, id: &'static str) -> Operation {
    Operation::new(id, "List subscriptions")
        .parameters(&["prefix", "after", "stream", "max_streams", "consistency", "limit"])
        .response(
            "200",
            Response::new("One page, ordered by id").json(schemas.sent::<json::Subscriptions>()),
        )
        .response("default", Response::shared("ControlError"))
}

fn create_subscription(schemas: &mut Schemas) -> Operation {
    Operation::new("createSubscription", "Create a subscription")
        .description(
            "Needs the permission `subscribe`, `read` on its streams and `append` on its wake stream. Beyond a \
             policy's `max_subscriptions`, it fails with 409 `TOO_MANY`.",
        )
        .parameters(&["If-None-Match"])
        .json(schemas.received::<json::SubscriptionRequest>())
        .callback("wake", "{$request.body#/webhook/url}", receive_wake(schemas))
        .response(
            "200",
            Response::new("An identical subscription exists").json(schemas.sent::<json::Subscription>()),
        )
        .response(
            "201",
            Response::new("Created").json(schemas.sent::<json::Subscription>()),
        )
        .response("default", Response::shared("ControlError"))
}

fn receive_wake(schemas: &mut Schemas) -> Operation {
    Operation::new("receiveWake", "Linked streams have new messages")
        .security(json!([]))
        .parameter(header(
            "Webhook-Signature",
            text(),
            "An Ed25519 signature by a key in `jwks.json`",
        ))
        .json(schemas.sent::<json::Wake>())
        .response(
            "2XX",
            Response::new("Accepted").json(schemas.received::<json::WakeResponse>()),
        )
        .response("413", Response::new("A smaller wake follows"))
        .response("default", Response::new("The delivery is retried"))
}

fn get_subscription(schemas: &mut Schemas) -> Operation {
    Operation::new("getSubscription", "Get a subscription")
        .parameters(&["max_streams"])
        .response(
            "200",
            Response::new("The subscription").json(schemas.sent::<json::Subscription>()),
        )
        .response("default", Response::shared("ControlError"))
}

fn delete_subscription() -> Operation {
    Operation::new("deleteSubscription", "Delete a subscription")
        .response("204", Response::new("Deleted, or it did not exist"))
        .response("default", Response::shared("ControlError"))
}

fn update_subscription(schemas: &mut Schemas) -> Operation {
    Operation::new("updateSubscription", "Change how wakes are delivered")
        .parameters(&["id"])
        .json(schemas.received::<json::UpdateRequest>())
        .response(
            "200",
            Response::new("Updated").json(schemas.sent::<json::Subscription>()),
        )
        .response("default", Response::shared("ControlError"))
}

fn list_answers(schemas: &mut Schemas) -> Operation {
    Operation::new("listAnswers", "List a webhook's last responses")
        .parameters(&["id"])
        .response(
            "200",
            Response::new("Up to 10, newest first").json(schemas.sent::<json::Answers>()),
        )
        .response("default", Response::shared("ControlError"))
}

fn link_streams(schemas: &mut Schemas) -> Operation {
    Operation::new("linkStreams", "Link streams")
        .parameters(&["id"])
        .json(schemas.received::<json::LinkRequest>())
        .response("204", Response::new("Linked"))
        .response("default", Response::shared("ControlError"))
}

fn unlink_stream() -> Operation {
    Operation::new("unlinkStream", "Remove an explicit link")
        .parameters(&["id", "name"])
        .response("204", Response::new("Removed"))
        .response("default", Response::shared("ControlError"))
}

fn claim_wake(schemas: &mut Schemas) -> Operation {
    Operation::new("claimWake", "Claim the wake of a pull-wake subscription")
        .description("Fails with 409 `NO_PENDING_WORK` or `ALREADY_CLAIMED`.")
        .parameters(&["id"])
        .json(schemas.received::<json::ClaimRequest>())
        .response(
            "200",
            Response::new("The lease has begun").json(schemas.sent::<json::Claim>()),
        )
        .response("default", Response::shared("ControlError"))
}

fn acknowledge(schemas: &mut Schemas, id: &'static str, summary: &'static str) -> Operation {
    Operation::new(id, summary)
        .security(json!([{"wake": []}]))
        .parameters(&["id"])
        .json(schemas.received::<json::Acknowledgement>())
        .response(
            "200",
            Response::new("Acknowledged").json(schemas.sent::<json::Acknowledged>()),
        )
        .response("default", Response::shared("ControlError"))
}

fn release_wake(schemas: &mut Schemas) -> Operation {
    Operation::new("releaseWake", "Give a wake back")
        .security(json!([{"wake": []}]))
        .parameters(&["id"])
        .json(schemas.received::<json::Acknowledgement>())
        .response("204", Response::new("Released"))
        .response("default", Response::shared("ControlError"))
}

fn take_streams(schemas: &mut Schemas) -> Operation {
    Operation::new("takeStreams", "Lease streams of a worker subscription")
        .parameters(&["id"])
        .json(schemas.received::<json::TakeRequest>())
        .response(
            "200",
            Response::new("The streams, if any were ready").json(schemas.sent::<json::Taken>()),
        )
        .response("default", Response::shared("ControlError"))
}

fn report_progress(schemas: &mut Schemas) -> Operation {
    Operation::new(
        "reportProgress",
        "Move the cursors of leased streams, and renew or end their leases",
    )
    .parameters(&["id"])
    .json(schemas.received::<json::ReportRequest>())
    .response("200", Response::new("Recorded").json(schemas.sent::<json::Reported>()))
    .response("default", Response::shared("ControlError"))
}

fn retry_streams(schemas: &mut Schemas) -> Operation {
    Operation::new("retryStreams", "End the delay of failing streams")
        .parameters(&["id"])
        .json(schemas.received::<json::FailingStream>())
        .response("204", Response::new("They are ready"))
        .response("default", Response::shared("ControlError"))
}

fn skip_message(schemas: &mut Schemas) -> Operation {
    Operation::new("skipMessage", "Pass over the message at which a stream fails")
        .description("Fails with 409 `NOT_FAILING` or `INVALID_OFFSET`.")
        .parameters(&["id"])
        .json(schemas.received::<json::FailingStream>())
        .response("204", Response::new("Skipped"))
        .response("default", Response::shared("ControlError"))
}

fn get_signing_keys(schemas: &mut Schemas) -> Operation {
    Operation::new("getSigningKeys", "Get the public keys that sign webhooks")
        .security(json!([]))
        .response(
            "200",
            Response::new("A JSON Web Key Set").content("application/jwk-set+json", schemas.sent::<json::KeySet>()),
        )
        .response("default", Response::shared("ControlError"))
}
