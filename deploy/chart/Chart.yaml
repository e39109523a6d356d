apiVersion: v2
name: weir
description: A sharded, Raft-replicated server of the Durable Streams protocol
type: application
version: 0.2.0
appVersion: "0.2.0"
# For the preStop sleep action. "-0" admits vendor versions such as 1.30.4-gke.1.
kubeVersion: ">=1.30.0-0"
