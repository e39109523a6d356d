{{/* Refuses values for which the schema cannot give a useful message. */}}
{{- define "weir.checkValues" -}}
{{- $name := include "weir.name" . }}
{{- /* Kubernetes appends 11 characters for a label of at most 63, and otherwise creates no pods. */}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,51}$" $name) }}
  {{- fail (printf "choose another release name: %q must start with a letter, have no dots, and have at most 52 characters" $name) }}
{{- end }}
{{- if not .Values.image.repository }}
  {{- fail "image.repository is required: build deploy/Dockerfile and push the image to your registry" }}
{{- end }}
{{- if regexMatch ":[^/]*$" .Values.image.repository }}
  {{- fail "image.repository ends with a tag or digest: move that to image.tag" }}
{{- end }}
{{- if eq (int .Values.replicas) 2 }}
  {{- fail "replicas must not be 2: the loss of either node would stop the cluster. Use 1, or 3 and more" }}
{{- end }}
{{- with .Values.storage.journal }}
  {{- if and .className (not .size) }}
    {{- fail "storage.journal.className has no effect without storage.journal.size" }}
  {{- end }}
  {{- if and .size (lt (include "weir.bytes" (.size | default "0Gi") | int64) (include "weir.bytes" "4Gi" | int64)) }}
    {{- fail "storage.journal.size must be at least 4Gi" }}
  {{- end }}
{{- end }}
{{- range $label, $_ := include "weir.selector" . | fromYaml }}
  {{- if hasKey ($.Values.podLabels | default dict) $label }}
    {{- fail (printf "podLabels must not set %s, which selects the pods" $label) }}
  {{- end }}
{{- end }}
{{- if kindIs "bool" .Values.auth.enabled }}
  {{- fail "remove auth.enabled: authentication is on unless you set config.auth to \"off\". If this release has tls.enabled, also set tls.peers to require, which keeps its peer certificates" }}
{{- end }}
{{- $auth := (.Values.config).auth }}
{{- if not (or (kindIs "invalid" $auth) (eq (toString $auth) "off")) }}
  {{- fail "config.auth can only be \"off\", in quotes: authentication is on without it" }}
{{- end }}
{{- if and $auth .Values.auth.secretName }}
  {{- fail "auth.secretName has no effect while config.auth is off: everyone could read and write" }}
{{- end }}
{{- with .Values.tls }}
  {{- if and (or .secretName .peers .dnsNames) (not .enabled) }}
    {{- fail "tls.secretName, tls.dnsNames and tls.peers have no effect without tls.enabled" }}
  {{- end }}
  {{- if and .peerSecretName (not .peers) }}
    {{- fail "tls.peerSecretName has no effect without tls.peers: set that to require" }}
  {{- end }}
  {{- if and .enabled $auth (not .peers) }}
    {{- fail "tls.enabled needs tls.peers while config.auth is off: without the operator's token, only certificates protect the peer port" }}
  {{- end }}
  {{- if and .secretName .dnsNames }}
    {{- fail "tls.dnsNames has no effect with tls.secretName: put the names into your certificate" }}
  {{- end }}
{{- end }}
{{- if .Values.serviceMonitor.enabled }}
  {{- if and .Values.networkPolicy.enabled (not .Values.networkPolicy.adminFrom) }}
    {{- fail "serviceMonitor needs networkPolicy.adminFrom to select Prometheus, or the NetworkPolicy blocks every scrape" }}
  {{- end }}
  {{- if and .Values.tls.secretName (not .Values.serviceMonitor.tlsConfig) }}
    {{- fail "serviceMonitor.tlsConfig is required with tls.secretName: set serverName to a name in your certificate, and ca unless the CA is public" }}
  {{- end }}
{{- end }}
{{- if and (.Values.grafanaDashboard).enabled (not .Values.grafanaDashboard.labels) }}
  {{- fail "grafanaDashboard.labels is required: Grafana's sidecar finds the ConfigMap by a label" }}
{{- end }}
{{- with (.Values.backup).url }}
  {{- if eq (trimSuffix "/" .) (($.Values.config).tier_url | default "" | trimSuffix "/") }}
    {{- fail "backup.url must differ from config.tier_url: use another bucket, or another path" }}
  {{- end }}
{{- end }}
{{- include "weir.checkConfig" . }}
{{- end }}

{{/* Refuses settings that would contradict the probes, ports and volumes. Weir itself refuses unknown keys. */}}
{{- define "weir.checkConfig" -}}
{{- $reserved := dict
  "^(tls_(cert|key)|peer_tls(_cert|_key|_ca)?)$" "use the values under tls"
  "^auth_token_file$" "use auth.secretName"
  "^drain_timeout$" "use drainSeconds"
  "^tls_client_ca$" "the kubelet's probes have no client certificate"
}}
{{- range $key, $value := .Values.config }}
  {{- if not (regexMatch "^[a-z][a-z0-9_]*$" $key) }}
    {{- fail (printf "config.%s: write keys as in the configuration file, such as max_body_bytes" $key) }}
  {{- end }}
  {{- range $pattern, $advice := $reserved }}
    {{- if regexMatch $pattern $key }}
      {{- fail (printf "config.%s cannot be set: %s" $key $advice) }}
    {{- end }}
  {{- end }}
  {{- if and $value (hasPrefix "auth_" $key) $.Values.config.auth }}
    {{- fail (printf "config.%s has no effect while config.auth is off: everyone could read and write" $key) }}
  {{- end }}
{{- end }}
{{- $seen := list }}
{{- range include "weir.environment" . | fromYamlArray }}
  {{- if has .name $seen }}
    {{- fail (printf "the chart already sets %s: remove it from config or extraEnv" .name) }}
  {{- end }}
  {{- $seen = append $seen .name }}
{{- end }}
{{- end }}

{{/* Refuses an upgrade that would fail halfway or lose the quorum. `helm template` sees no live objects, and skips this. */}}
{{- define "weir.checkUpgrade" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "weir.name" .) }}
  {{- $claims := include "weir.claims" $ | fromYamlArray }}
  {{- if ne (len .spec.volumeClaimTemplates) (len $claims) }}
    {{- fail "storage.journal cannot be added or removed: the nodes would lose their journals. Restore a backup into a new release" }}
  {{- end }}
  {{- range $index, $template := .spec.volumeClaimTemplates }}
    {{- $wanted := index $claims $index }}
    {{- $size := $template.spec.resources.requests.storage }}
    {{- if ne (include "weir.bytes" $size) (include "weir.bytes" $wanted.size) }}
      {{- fail (printf "%s.size is %s in the StatefulSet, and immutable: see \"Expand the volumes\" in src/docs/kubernetes.md" $wanted.key $size) }}
    {{- end }}
    {{- $class := $template.spec.storageClassName | default "" }}
    {{- if ne $class $wanted.className }}
      {{- fail (printf "%s.className is %q in the StatefulSet, and immutable" $wanted.key $class) }}
    {{- end }}
  {{- end }}

  {{- $running := int .spec.replicas }}
  {{- $wanted := int $.Values.replicas }}
  {{- if and $wanted (gt (sub $running $wanted) 1) }}
    {{- fail (printf "replicas cannot drop from %d to %d: decommission and remove one node at a time, down to 3" $running $wanted) }}
  {{- end }}

  {{- /* A sick node is unready but still votes, and Kubernetes 1.37 restarts all unready pods at once. If the ready ones are no
         majority, that stops the cluster. Scaling, correcting a stuck rollout and reviving a cluster that is down must remain possible. */}}
  {{- $ready := int .status.readyReplicas }}
  {{- $restartsAtOnce := semverCompare ">=1.37.0-0" $.Capabilities.KubeVersion.Version }}
  {{- $isMinorityReady := and (gt $ready 0) (le (mul 2 $ready) $running) }}
  {{- $isRolledOut := eq (toString .status.currentRevision) (toString .status.updateRevision) }}
  {{- if and $restartsAtOnce $isMinorityReady $isRolledOut (eq $wanted $running) (not $.Values.allowUnreadyPods) }}
    {{- fail (printf "only %d of %d pods are ready, so restarts would cost the cluster its majority: repair the others first, or add --set allowUnreadyPods=true if this change is the repair" $ready $running) }}
  {{- end }}

  {{- $from := "" }}
  {{- range (first .spec.template.spec.containers).env }}
    {{- if eq .name "WEIR_PEER_TLS" }}{{ $from = .value }}{{ end }}
  {{- end }}
  {{- $to := $.Values.tls.peers | default "" }}
  {{- $both := list $from $to }}
  {{- if and $wanted (gt $running 1) (has "" $both) (has "require" $both) }}
    {{- fail (printf "tls.peers cannot go from %q to %q: old and new pods could not connect. Leave it at %q, or upgrade to \"accept\" first" $from $to $from) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Refuses to give a cluster a token that its operator has not chosen, or that its running pods do not have. */}}
{{- define "weir.checkToken" -}}
{{- $name := include "weir.name" . }}
{{- with $wanted := include "weir.loginsSecret" . }}
  {{- $live := lookup "apps/v1" "StatefulSet" $.Release.Namespace $name }}
  {{- $mounted := "" }}
  {{- range dig "spec" "template" "spec" "volumes" list $live }}
    {{- if eq .name "logins" }}{{ $mounted = (.secret).secretName }}{{ end }}
  {{- end }}

  {{- if not $.Values.auth.secretName }}
    {{- $choices := "set auth.secretName to a Secret with the operator's token under the key \"token\", or set config.auth to \"off\" to let everybody do everything. See \"Authentication\" in src/docs/kubernetes.md" }}
    {{- /* Kubernetes returns a list even if it has no items. Without Kubernetes, Helm returns nothing. */}}
    {{- $claims := lookup "v1" "PersistentVolumeClaim" $.Release.Namespace "" }}
    {{- if not $claims }}
      {{- fail (printf "the chart is only being rendered, as by helm template or Argo CD, so a generated token would change on every run: %s" $choices) }}
    {{- end }}
    {{- if and $live (not $mounted) }}
      {{- fail (printf "this release runs without authentication, and turning it on locks out clients that have no token: %s" $choices) }}
    {{- end }}
    {{- $exists := not (empty $live) }}
    {{- range $claims.items }}
      {{- if regexMatch (printf "^data-%s-[0-9]+$" $name) .metadata.name }}{{ $exists = true }}{{ end }}
    {{- end }}
    {{- if and $exists (not (lookup "v1" "Secret" $.Release.Namespace $wanted)) }}
      {{- fail (printf "this release has pods or volumes, but no Secret %s, and a new token could lock out their clients: %s" $wanted $choices) }}
    {{- end }}
  {{- end }}

  {{- /* A running pod keeps the old token while the others learn the new one. A restarted pod has only the new one. */}}
  {{- if and $mounted (ne $mounted $wanted) (gt (int $live.status.readyReplicas) 0) (int $.Values.replicas) }}
    {{- $old := lookup "v1" "Secret" $.Release.Namespace $mounted }}
    {{- $new := lookup "v1" "Secret" $.Release.Namespace $wanted }}
    {{- if ne (dig "data" "token" "" $old | b64dec | trim) (dig "data" "token" "" $new | b64dec | trim) }}
      {{- fail (printf "the Secrets %s and %s have different tokens, so old and new pods could not connect: to rotate the token, change it in %s, and keep that name in auth.secretName" $mounted $wanted $mounted) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* A storage size in bytes, because the API server rewrites 1024Gi as 1Ti. */}}
{{- define "weir.bytes" -}}
{{- $units := dict "M" 1e6 "G" 1e9 "T" 1e12 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 }}
{{- mul (regexFind "^[0-9]+" .) (get $units (regexFind "[A-Za-z]+$" .)) }}
{{- end }}
