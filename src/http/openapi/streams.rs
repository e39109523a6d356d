//! The operations on streams.

use serde_json::json;

use super::components::{limit, query, text};
use super::model::{Operation, Path, Response};
use super::schemas::Schemas;
use crate::handlers::list::Page;
use crate::handlers::usage::{MAX_PREFIXES, Usage};
use crate::service::bulk::parse::{BulkItem, MAX_ITEMS};
use crate::service::bulk::results::BulkResult;

const TAG: &str = "Streams";

pub(super) fn paths(schemas: &mut Schemas) -> Vec<(&'static str, Path)> {
    vec![
        (
            "/v1/stream/{name}",
            Path::new(
                TAG,
                [
                    ("put", create_stream()),
                    ("post", append_to_stream()),
                    ("get", read_stream()),
                    ("head", get_stream_metadata()),
                    ("delete", delete_stream()),
                ],
            )
            .parameters(&["name", "Stream-Incarnation"]),
        ),
        ("/v1/streams", Path::new(TAG, [("get", list_streams(schemas))])),
        ("/v1/bulk", Path::new(TAG, [("post", bulk(schemas))])),
        (
            "/v1/import/{name}",
            Path::new(TAG, [("post", import_part()), ("delete", cancel_import())])
                .parameters(&["name", "Weir-Import-Id"]),
        ),
        ("/v1/usage", Path::new(TAG, [("get", get_usage(schemas))])),
    ]
}

fn create_stream() -> Operation {
    Operation::new("createStream", "Create or fork a stream")
        .description(
            "`Content-Type` becomes the stream's type. Needs the permission `create`, and `read` on the source of a \
             fork.",
        )
        .parameters(&[
            "Stream-TTL",
            "Stream-Expires-At",
            "Stream-Closed",
            "Stream-Forked-From",
            "Stream-Fork-Offset",
            "Stream-Fork-Sub-Offset",
            "Weir-Retain-Bytes",
            "Weir-Retain-Seconds",
            "Weir-Writer-Timeout",
            "Weir-Start-Timeout",
            "Weir-Message-Lengths",
            "If-None-Match",
        ])
        .messages()
        .response(
            "200",
            Response::new("An identical stream exists; the body was not stored").headers(&[
                "Stream-Next-Offset",
                "Stream-Closed",
                "Weir-Writer-Timeout",
                "Weir-Start-Timeout",
                "Stream-Incarnation",
            ]),
        )
        .response(
            "201",
            Response::new("Created").headers(&[
                "Stream-Next-Offset",
                "Stream-Closed",
                "Weir-Writer-Timeout",
                "Weir-Start-Timeout",
                "Stream-Incarnation",
                "Location",
            ]),
        )
        .response(
            "409",
            Response::new("The stream exists with another configuration").problem(),
        )
        .response("default", Response::shared("Problem"))
}

fn append_to_stream() -> Operation {
    Operation::new("appendToStream", "Append to a stream, close it or trim it")
        .description(
            "Needs the permission `append`; a trim needs `delete`. After a 503 the outcome may be unknown: retry \
             with producer headers.",
        )
        .parameters(&[
            "Stream-Closed",
            "Stream-Seq",
            "Weir-Snapshot",
            "Weir-Keep-Alive",
            "Weir-Message-Lengths",
            "Producer-Id",
            "Producer-Epoch",
            "Producer-Seq",
            "Stream-Expected-Offset",
            "Weir-Trim-Before",
        ])
        .messages()
        .response(
            "200",
            Response::new("A producer's append was stored").headers(&[
                "Stream-Next-Offset",
                "Stream-Closed",
                "Stream-Incarnation",
                "Producer-Epoch",
                "Producer-Seq",
            ]),
        )
        .response(
            "204",
            Response::new("Appended, closed or trimmed; or a producer's duplicate").headers(&[
                "Stream-Next-Offset",
                "Stream-Closed",
                "Stream-Incarnation",
                "Stream-Earliest-Offset",
                "Weir-End-Offset",
                "Producer-Epoch",
                "Producer-Seq",
            ]),
        )
        .response(
            "403",
            Response::new("A permission is missing, or the epoch is fenced")
                .headers(&["Producer-Epoch"])
                .problem(),
        )
        .response("404", Response::shared("NotFound"))
        .response(
            "409",
            Response::new("The stream is closed, or content type, sequence or expected offset do not match")
                .headers(&[
                    "Stream-Next-Offset",
                    "Stream-Closed",
                    "Producer-Expected-Seq",
                    "Producer-Received-Seq",
                ])
                .problem(),
        )
        .response(
            "413",
            Response::new("The body is too large, or a quota is reached").problem(),
        )
        .response("default", Response::shared("Problem"))
}

fn read_stream() -> Operation {
    Operation::new("readStream", "Read or follow a stream")
        .description(
            "Read on from `Stream-Next-Offset` until a response has `Stream-Up-To-Date`. Needs the permission `read`.",
        )
        .security(json!([{"token": []}, {"link": []}, {}]))
        .parameters(&[
            "offset",
            "live",
            "cursor",
            "tail",
            "before",
            "max_bytes",
            "heartbeat",
            "consistency",
            "Weir-Consistency",
            "If-None-Match",
            "Last-Event-ID",
        ])
        .response(
            "200",
            Response::new("Messages; with `live=sse`, the events `data`, `control`, `trimmed` and `heartbeat`")
                .headers(&[
                    "Stream-Next-Offset",
                    "Stream-Closed",
                    "Stream-Incarnation",
                    "Stream-Up-To-Date",
                    "Stream-Cursor",
                    "Stream-Earliest-Offset",
                    "Stream-Snapshot-Offset",
                    "Weir-Abandoned",
                    "Stream-Start-Offset",
                    "Stream-SSE-Data-Encoding",
                    "Weir-Content-Type",
                    "ETag",
                ])
                .json(json!({"type": "array", "items": {}}))
                .content("text/event-stream", json!({"type": "string"}))
                .content("*/*", json!({"type": "string", "format": "binary"})),
        )
        .response(
            "204",
            Response::new("A long-poll timed out, or the stream is closed").headers(&[
                "Stream-Next-Offset",
                "Stream-Closed",
                "Stream-Incarnation",
                "Stream-Up-To-Date",
                "Stream-Snapshot-Offset",
                "Weir-Abandoned",
                "Stream-Cursor",
            ]),
        )
        .response(
            "304",
            Response::new("Not modified").headers(&[
                "Stream-Next-Offset",
                "Stream-Closed",
                "Stream-Incarnation",
                "Stream-Up-To-Date",
                "Stream-Cursor",
                "Stream-Earliest-Offset",
                "Stream-Snapshot-Offset",
                "Weir-Abandoned",
                "Stream-Start-Offset",
                "ETag",
            ]),
        )
        .response("404", Response::shared("NotFound"))
        .response(
            "410",
            Response::new("The offset is trimmed, or the stream is deleted")
                .headers(&["Stream-Earliest-Offset"])
                .problem(),
        )
        .response("default", Response::shared("Problem"))
}

fn get_stream_metadata() -> Operation {
    Operation::new("getStreamMetadata", "Get a stream's metadata, without renewing its TTL")
        .description("Needs the permission `read`, `append` or `create`.")
        .security(json!([{"token": []}, {"link": []}, {}]))
        .parameters(&["consistency", "Weir-Consistency"])
        .response(
            "200",
            Response::new("The stream exists").headers(&[
                "Stream-Next-Offset",
                "Stream-Closed",
                "Stream-Incarnation",
                "Stream-TTL",
                "Stream-Expires-At",
                "Stream-Earliest-Offset",
                "Stream-Snapshot-Offset",
                "Weir-Abandoned",
                "Weir-Writer-Timeout",
                "Weir-Retain-Bytes",
                "Weir-Retain-Seconds",
            ]),
        )
        .response(
            "default",
            Response::new("An error, without a body").headers(&["Weir-Problem"]),
        )
}

fn delete_stream() -> Operation {
    Operation::new("deleteStream", "Delete a stream")
        .description("Forks keep what they inherited. Needs the permission `delete`.")
        .parameters(&["Stream-Expected-Offset"])
        .response("204", Response::new("Deleted").headers(&["Stream-Incarnation"]))
        .response("404", Response::shared("NotFound"))
        .response("default", Response::shared("Problem"))
}

fn list_streams(schemas: &mut Schemas) -> Operation {
    Operation::new("listStreams", "List streams")
        .parameters(&[
            "prefix",
            "after",
            "limit",
            "order",
            "delimiter",
            "forked_from",
            "consistency",
            "Weir-Consistency",
        ])
        .response("200", Response::new("One page").json(schemas.sent::<Page>()))
        .response("default", Response::shared("Problem"))
}

fn bulk(schemas: &mut Schemas) -> Operation {
    let item = schemas.received::<BulkItem>();
    Operation::new("bulk", "Append to many streams")
        .description(
            "Each item is an ordinary POST or HEAD with its own result, and needs the same permission. It is no \
             transaction. The body may have 1 MiB.",
        )
        .json(json!({"type": "array", "minItems": 1, "maxItems": MAX_ITEMS, "items": item}))
        .response(
            "200",
            Response::new(
                "A line for each item, in the order in which they finish. An item without a line has an unknown \
                 outcome",
            )
            .content("application/x-ndjson", schemas.sent::<BulkResult>()),
        )
        .response("default", Response::shared("Problem"))
}

fn import_part() -> Operation {
    Operation::new("importPart", "Add a part to an import")
        .description(
            "All parts become visible with the last one, and no other write comes between them. An import that \
             stalls and cannot be discarded ends with the parts that have arrived. Needs the permissions `create` and \
             `append`.",
        )
        .parameters(&[
            "Weir-Import-Start",
            "Weir-Import-History",
            "Weir-Import-Offset",
            "Weir-Import-Last",
            "Stream-Incarnation",
            "Stream-TTL",
            "Stream-Expires-At",
            "Stream-Closed",
            "Weir-Retain-Bytes",
            "Weir-Retain-Seconds",
            "Weir-Writer-Timeout",
            "Weir-Snapshot",
            "Weir-Message-Lengths",
        ])
        .messages()
        .response(
            "200",
            Response::new("This part has finished the import").headers(&["Stream-Next-Offset", "Stream-Incarnation"]),
        )
        .response(
            "202",
            Response::new("The import is unfinished: send the part that begins at `Stream-Next-Offset`")
                .headers(&["Stream-Next-Offset", "Stream-Incarnation"]),
        )
        .response("default", Response::shared("Problem"))
}

fn cancel_import() -> Operation {
    Operation::new("cancelImport", "Discard an unfinished import")
        .response("204", Response::new("The stream has no import with this id"))
        .response("default", Response::shared("Problem"))
}

fn get_usage(schemas: &mut Schemas) -> Operation {
    Operation::new("getUsage", "Get the bytes, streams and quota of a prefix")
        .description(
            "Needs the permission `read` on the whole prefix. Beyond 100,000 streams it fails with 400 \
             `too-many-streams`, unless the prefix has a quota.",
        )
        .parameter(query("prefix", text(), "A path; by default all streams"))
        .parameter(query("limit", limit(MAX_PREFIXES, MAX_PREFIXES), "The most `prefixes`"))
        .response("200", Response::new("The usage").json(schemas.sent::<Usage>()))
        .response("default", Response::shared("Problem"))
}
