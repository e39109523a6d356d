# The manual is src/docs/kubernetes.md.

image:
  # Required: where you pushed the image built from deploy/Dockerfile.
  repository: ""
  # Defaults to the chart's appVersion. To pin a digest, write TAG@sha256:DIGEST.
  tag: ""
  pullPolicy: IfNotPresent
# For example [{name: registry-login}].
imagePullSecrets: []

# 1, or 3 and more. 0 stops the cluster and keeps its volumes. Decommission a node before you lower this.
replicas: 3
# Lets `helm upgrade` go ahead although Kubernetes 1.37 or later would restart half of the pods or more at once. Pass it with --set.
allowUnreadyPods: false

# One volume per node. Kubernetes does not let an upgrade change these; see "Expand the volumes" in the manual.
storage:
  size: 50Gi
  # Defaults to the cluster's default storage class.
  className: ""
  # A second volume per node, for the journal alone: at least 4Gi. See "A volume for the journal" in src/docs/disks.md.
  journal:
    size: ""
    # Defaults to storage.className.
    className: ""

# Weir's settings, by their keys in src/docs/reference/configuration.md. A change restarts the pods one at a time.
# `auth: "off"` lets everybody who reaches the pods do everything.
config:
  log_format: json
  # Chosen to fit resources.limits.memory. Caches and queues follow that limit by themselves.
  max_connections: 10000

# There is no CPU limit, because a throttled node misses heartbeats.
resources:
  requests:
    cpu: "1"
    memory: 1Gi
  limits:
    memory: 3Gi

# How long requests may take to finish on shutdown. The pod's grace period follows from it.
drainSeconds: 20
# Set this if the pods' primary addresses are IPv6.
ipv6: false

# Whether pods must spread evenly ("required"), or do so where possible ("preferred").
spread:
  # "required" allows one pod per machine. Use "preferred" only to try three nodes on one machine.
  machines: required
  # With "required", pods run only on machines with the label topology.kubernetes.io/zone.
  zones: preferred

tls:
  # Encrypts the client and admin ports. cert-manager issues each certificate for which you name no Secret, from a CA of this release.
  enabled: false
  # Your Secret with tls.crt and tls.key, for these two ports.
  secretName: ""
  # More names for the certificate that cert-manager issues for clients.
  dnsNames: []
  # "require" makes nodes prove their membership by certificates, in place of the operator's token. On a running cluster, "accept" is
  # the step between the two.
  peers: ""
  # Your Secret with tls.crt, tls.key and ca.crt, for tls.peers.
  peerSecretName: ""
# Used only for the names in that certificate.
clusterDomain: cluster.local

auth:
  # Your Secret with the operator's token under the key "token". By default, the first install generates the Secret NAME-logins, which
  # Helm never changes or deletes. Tools that only render the chart, such as Argo CD, need a name here.
  secretName: ""

# How nodes and backups reach a bucket, for backup.url, config.tier_url and config.restore_from.
objectStorage:
  # Your Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Leave it empty with AWS's workload identity.
  secretName: ""
  # For example {AWS_REGION: eu-west-1}, or {AWS_ENDPOINT_URL: "https://s3.example.org"}.
  env: {}
serviceAccount:
  # For AWS's workload identity, as in {eks.amazonaws.com/role-arn: ROLE}. Nodes and backups share the account.
  annotations: {}

backup:
  # Schedules backups to s3://BUCKET/PATH. To start a new cluster from the latest, set config.restore_from to the same URL.
  url: ""
  # Takes a point with what has changed at this interval, such as 1m, and a full copy at the next one. It replaces the schedule.
  every: ""
  fullEvery: 1d
  schedule: "0 3 * * *"
  timeZone: Etc/UTC
  # How many full copies stay, with their points.
  keep: 7
  # Ends a job that hangs or never starts, as it blocks later ones. Keep it above a backup's duration.
  activeDeadlineSeconds: 82800
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    # A backup holds two parts of an upload: 32 MiB, and up to 1 GiB for a very large group.
    limits: {memory: 1536Mi}
  # For the backup's pods, for example to keep a service mesh's sidecar out.
  podLabels: {}
  podAnnotations: {}

# The Service for clients, on port 4437.
service:
  type: ClusterIP
  annotations: {}

networkPolicy:
  # Closes the peer and admin ports to everything but this release's pods.
  enabled: true
  # Who else may reach the admin port, such as Prometheus: a list of NetworkPolicy peers.
  adminFrom: []

serviceMonitor:
  # Needs the Prometheus Operator.
  enabled: false
  # The labels by which your Prometheus selects ServiceMonitors.
  labels: {}
  # The alert rules need 2m or less.
  interval: 30s
  # The job label, by which the alert rules and the dashboard tell clusters apart.
  job: weir
  # Your Secret with any token of `weir token` under the key "token". By default, Prometheus gets the operator's token.
  tokenSecretName: ""
  # With tls.secretName: how Prometheus verifies your certificate, for example {serverName: streams.example.org}.
  tlsConfig: {}

prometheusRule:
  # Installs the alert rules, for serviceMonitor.job only. Needs the Prometheus Operator.
  enabled: false
  # The labels by which your Prometheus selects PrometheusRules.
  labels: {}
  # Where a browser finds the files of Weir's repository. Without it, an alert's runbook_url is only a path in there.
  runbookBaseUrl: ""

grafanaDashboard:
  # Installs the dashboard as a ConfigMap, for Grafana's sidecar.
  enabled: false
  # The labels by which the sidecar selects ConfigMaps.
  labels:
    grafana_dashboard: "1"
  # For example the sidecar's annotation for a folder.
  annotations: {}

# For the nodes' pods. Those of backups have their own.
podLabels: {}
podAnnotations: {}
# The rest is passed to the pods of nodes and backups as written.
nodeSelector: {}
tolerations: []
priorityClassName: ""
# Where the platform assigns user ids, set the three ids to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
# For values from Secrets, and for files that settings name, such as auth_jwt_secret_file. Backups get no WEIR_* variables.
# If you set a proxy, add .svc to NO_PROXY, so that backups reach the nodes.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
