apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: weir
  labels:
    app.kubernetes.io/name: weir
spec:
  serviceName: weir-peers
  replicas: 1
  # All at once: a new cluster forms in any order, and after a power cut the nodes need each other to come back.
  podManagementPolicy: Parallel
  # Updates still go one by one, each when the one before is ready, which is when it has caught up. The pause is heeded with
  # `Parallel` from Kubernetes 1.34 on.
  updateStrategy:
    type: RollingUpdate
  minReadySeconds: 10
  # A volume holds a node's identity and its votes: only a person deletes it.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels:
      app.kubernetes.io/name: weir
  template:
    metadata:
      labels:
        app.kubernetes.io/name: weir
    spec:
      serviceAccountName: weir
      automountServiceAccountToken: false
      enableServiceLinks: false
      # preStop, WEIR_DRAIN_TIMEOUT, 10 s to flush, and a margin. After this the process is killed, which loses nothing
      # but time: the next start recovers from the journal.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        # Not file by file at each start: a volume may hold very many.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          # Two nodes on one machine would fail together, and take a majority with them.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: weir
      topologySpreadConstraints:
        # Not DoNotSchedule: there may be fewer zones than nodes, or none at all.
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: weir
      containers:
        - name: weir
          image: weir
          imagePullPolicy: IfNotPresent
          args: [serve]
          envFrom:
            - configMapRef:
                name: weir
          # What differs from node to node.
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            # As in WEIR_NODES. Short, so it holds in any namespace and under any cluster domain.
            - name: WEIR_PEER_ADVERTISE
              value: $(POD_NAME).weir-peers:4436
            - name: WEIR_CLIENT_ADVERTISE
              value: $(POD_NAME).weir-peers.$(POD_NAMESPACE).svc:4437
            - name: WEIR_ADMIN_ADVERTISE
              value: $(POD_NAME).weir-peers.$(POD_NAMESPACE).svc:4439
            # The machine's zone, where Kubernetes copies it to the pod (by default from 1.35 on); else empty, which
            # counts as not set.
            - name: WEIR_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
          ports:
            - name: clients
              containerPort: 4437
            - name: peers
              containerPort: 4436
            - name: admin
              containerPort: 4439
          # 10 minutes for a process to answer at all. It asks /livez: a node that waits for its peers has started.
          startupProbe:
            httpGet:
              path: /livez
              port: admin
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 120
          # The process works, whatever the quorum. A minute, for a slow disk is no reason to restart.
          livenessProbe:
            httpGet:
              path: /livez
              port: admin
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # This node recovered and can serve.
          readinessProbe:
            httpGet:
              path: /readyz
              port: admin
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 2
          lifecycle:
            preStop:
              # SIGTERM drains by itself, but stops accepting at once: until then every machine should have heard that
              # no more connections go here.
              sleep:
                seconds: 5
          # No limit on CPU: a throttled node misses heartbeats.
          resources:
            requests:
              cpu: "1"
              memory: 1Gi
            limits:
              memory: 3Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /var/lib/weir
            - name: logins
              mountPath: /etc/weir/logins
              readOnly: true
      volumes:
        # No pod starts until you have created this Secret, with the operator's token under the key "token".
        - name: logins
          secret:
            secretName: weir-logins
            defaultMode: 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 5Gi
