{{- $name := include "weir.name" . }}
{{- $tls := .Values.tls }}
{{- $forPeers := and $tls.peers (not $tls.peerSecretName) }}
{{- if and $tls.enabled (or $forPeers (not $tls.secretName)) -}}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-self-signed
  {{- include "weir.metadata" . | nindent 2 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-ca
  {{- include "weir.metadata" . | nindent 2 }}
spec:
  secretName: {{ $name }}-ca
  isCA: true
  commonName: Weir CA
  duration: 87600h
  {{- /* With a new key, nodes and clients would stop trusting each other when the CA is renewed. */}}
  privateKey: {algorithm: ECDSA, rotationPolicy: Never}
  issuerRef: {name: {{ $name }}-self-signed}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-ca
  {{- include "weir.metadata" . | nindent 2 }}
spec:
  ca: {secretName: {{ $name }}-ca}
{{- if $forPeers }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-peers
  {{- include "weir.metadata" . | nindent 2 }}
spec:
  secretName: {{ include "weir.peerTlsSecret" . }}
  dnsNames: [{{ (.Values.config).peer_tls_name | default "weir-node" | quote }}]
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, rotationPolicy: Always}
  issuerRef: {name: {{ $name }}-ca}
{{- end }}
{{- if not $tls.secretName }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  {{- include "weir.metadata" . | nindent 2 }}
spec:
  secretName: {{ include "weir.tlsSecret" . }}
  dnsNames:
    - {{ $name }}
    - {{ $name }}.{{ .Release.Namespace }}
    - {{ $name }}.{{ .Release.Namespace }}.svc
    - {{ $name }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
    - "*.{{ $name }}-peers.{{ .Release.Namespace }}.svc"
    - localhost
    {{- range $tls.dnsNames }}
    - {{ quote . }}
    {{- end }}
  privateKey: {algorithm: ECDSA, rotationPolicy: Always}
  issuerRef: {name: {{ $name }}-ca}
{{- end }}
{{- end }}
