# Restores a backup into the claim data-weir-0. `kubectl cp` needs tar, which Weir's image lacks, so an init container
# receives the files. The result is a copy until `weir cluster promote`. The steps are in src/docs/kubernetes.md.
apiVersion: v1
kind: Pod
metadata:
  name: weir-restore
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    fsGroup: 65532
    seccompProfile:
      type: RuntimeDefault
  initContainers:
    - name: upload
      image: busybox:1.37
      command: ["sh", "-c", "until [ -e /upload/done ]; do sleep 1; done"]
      securityContext: &restricted
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: ["ALL"]
      volumeMounts:
        - { name: upload, mountPath: /upload }
  containers:
    - name: restore
      # The image of the StatefulSet.
      image: weir
      args: ["cluster", "restore", "/upload/backup", "--data-dir", "/var/lib/weir"]
      # For a backup with data of a cold tier: the new cluster's tier_url, and access to that bucket.
      # env:
      #   - { name: WEIR_TIER_URL, value: "s3://acme-weir/tier" }
      #   - { name: AWS_REGION, value: eu-west-1 }
      # envFrom: [{ secretRef: { name: weir-bucket } }]
      securityContext: *restricted
      volumeMounts:
        - { name: upload, mountPath: /upload, readOnly: true }
        - { name: data, mountPath: /var/lib/weir }
  volumes:
    # Takes the backup's size on the Kubernetes node's disk. Use a claim for a larger one.
    - name: upload
      emptyDir: {}
    - name: data
      persistentVolumeClaim:
        claimName: data-weir-0
