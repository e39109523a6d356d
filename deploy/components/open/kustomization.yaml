apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
# Turns authentication off: everybody who reaches the pods may do everything.
configMapGenerator:
  - name: weir
    behavior: merge
    literals:
      - WEIR_AUTH=off
      # Empty counts as not set.
      - WEIR_AUTH_TOKEN_FILE=
patches:
  - target:
      kind: StatefulSet
      name: weir
    patch: |-
      apiVersion: apps/v1
      kind: StatefulSet
      metadata:
        name: weir
      spec:
        template:
          spec:
            containers:
              - name: weir
                volumeMounts:
                  - mountPath: /etc/weir/logins
                    $patch: delete
            volumes:
              - name: logins
                $patch: delete
