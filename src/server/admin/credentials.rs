//! Warnings about certificates and keys that a node cannot use. They come from the same gauges as the alerts, so that the two
//! agree.

/// Each warning, with the series that is 1 while it applies.
const WARNINGS: [(&str, &str); 4] = [
    (
        r#"weir_tls_files_refused{purpose="clients"}"#,
        "the certificate files for clients are unsuitable",
    ),
    (
        r#"weir_tls_files_refused{purpose="nodes"}"#,
        "the certificate files for other nodes are unsuitable",
    ),
    (
        r#"weir_auth_source_refused{source="secrets"}"#,
        "auth_token_file or auth_jwt_secret_file cannot be used",
    ),
    (r#"weir_auth_source_refused{source="jwks"}"#, "auth_jwks cannot be used"),
];

/// Publishes this node's warnings for the status of all nodes. `metrics` is in Prometheus' text format.
pub(super) fn publish_warnings(node: &weir_cluster::Admin, metrics: &str) {
    node.samples.publish_warnings(&warnings(metrics));
}

fn warnings(metrics: &str) -> Vec<String> {
    let is_set = |series: &str| metrics.lines().any(|line| line.strip_suffix(" 1") == Some(series));
    let raised = WARNINGS.iter().filter(|(series, _)| is_set(series));
    raised
        .map(|(_, text)| format!("{text}; the node's log says why"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_follow_gauges() {
        let metrics = "weir_tls_files_refused{purpose=\"clients\"} 0\n\
                       weir_tls_files_refused{purpose=\"nodes\"} 1\n\
                       weir_auth_source_refused{source=\"jwks\"} 1\n";
        let expected = [
            "the certificate files for other nodes are unsuitable; the node's log says why",
            "auth_jwks cannot be used; the node's log says why",
        ];
        assert_eq!(warnings(metrics), expected);
    }
}
