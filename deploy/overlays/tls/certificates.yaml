# The secrets of this overlay, made and renewed by cert-manager: kubectl -n weir apply -f certificates.yaml
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: weir-self-signed
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: weir-ca
spec:
  secretName: weir-ca
  isCA: true
  commonName: Weir CA
  duration: 87600h
  privateKey:
    algorithm: ECDSA
    # With a new key, nodes and clients would stop trusting each other when the CA is renewed.
    rotationPolicy: Never
  issuerRef:
    name: weir-self-signed
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: weir-ca
spec:
  ca:
    secretName: weir-ca
---
# By this certificate nodes know each other. The name is that of WEIR_PEER_TLS_NAME, and nothing else may have it.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: weir-peers
spec:
  secretName: weir-peer-tls
  dnsNames:
    - weir-node
  usages:
    - digital signature
    - server auth
    - client auth
  privateKey:
    algorithm: ECDSA
    rotationPolicy: Always
  issuerRef:
    name: weir-ca
---
# What clients and operators see. For clients outside of the cluster, use an issuer that they trust, and the names that they
# use.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: weir
spec:
  secretName: weir-tls
  dnsNames:
    - weir
    - weir.weir
    - weir.weir.svc
    - "*.weir-peers.weir.svc"
    - localhost
  privateKey:
    algorithm: ECDSA
    rotationPolicy: Always
  issuerRef:
    name: weir-ca
