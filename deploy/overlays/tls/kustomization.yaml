apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
# The cluster with encryption on all ports. It needs the secrets weir-tls and weir-peer-tls, each with tls.crt and tls.key:
# certificates.yaml has cert-manager make them. The nodes' CAs are ca.crt of weir-peer-tls and the ConfigMap weir-trust.
namespace: weir
resources:
  - ../cluster
configMapGenerator:
  - name: weir
    behavior: merge
    literals:
      - WEIR_TLS_CERT=/etc/weir/tls/tls.crt
      - WEIR_TLS_KEY=/etc/weir/tls/tls.key
      # A cluster that runs without these certificates needs one whole roll-out with accept first.
      - WEIR_PEER_TLS=require
      - WEIR_PEER_TLS_CERT=/etc/weir/peer-tls/tls.crt
      - WEIR_PEER_TLS_KEY=/etc/weir/peer-tls/tls.key
      - WEIR_PEER_TLS_CA=/etc/weir/trust
      # For `weir cluster` in a pod. It also trusts WEIR_TLS_CERT itself, whatever its issuer and names.
      - WEIR_ADMIN_URL=https://localhost:4439
      - WEIR_CA=/etc/weir/trust
patches:
  - target:
      kind: Service
      name: ^weir$
    patch: |-
      - op: replace
        path: /spec/ports/0/appProtocol
        value: https
  - target:
      kind: StatefulSet
      name: weir
    patch: |-
      - op: add
        path: /spec/template/spec/volumes/-
        value:
          name: tls
          secret:
            secretName: weir-tls
            defaultMode: 0440
      - op: add
        path: /spec/template/spec/volumes/-
        value:
          name: peer-tls
          secret:
            secretName: weir-peer-tls
            defaultMode: 0440
      - op: add
        path: /spec/template/spec/volumes/-
        value:
          name: trust
          projected:
            defaultMode: 0440
            sources:
              - secret:
                  name: weir-peer-tls
                  optional: true
                  items:
                    - key: ca.crt
                      path: weir-ca.crt
              - configMap:
                  name: weir-trust
                  optional: true
      - op: add
        path: /spec/template/spec/containers/0/volumeMounts/-
        value:
          name: trust
          mountPath: /etc/weir/trust
          readOnly: true
      - op: add
        path: /spec/template/spec/containers/0/volumeMounts/-
        value:
          name: tls
          mountPath: /etc/weir/tls
          readOnly: true
      - op: add
        path: /spec/template/spec/containers/0/volumeMounts/-
        value:
          name: peer-tls
          mountPath: /etc/weir/peer-tls
          readOnly: true
      - op: add
        path: /spec/template/spec/containers/0/startupProbe/httpGet/scheme
        value: HTTPS
      - op: add
        path: /spec/template/spec/containers/0/livenessProbe/httpGet/scheme
        value: HTTPS
      - op: add
        path: /spec/template/spec/containers/0/readinessProbe/httpGet/scheme
        value: HTTPS
