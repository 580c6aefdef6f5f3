# A cluster that creates and deletes worker pods to match the workload. It requires the Secret described in
# scheduler.yaml and an image that includes kubectl. If its own pod crashes or is replaced, the next one
# continues from the journal and adopts the worker pods. Run `gdask stop` before you delete it, or they wait 5 minutes.
#   kubectl apply -f autoscaling.yaml

apiVersion: v1
kind: ConfigMap
metadata:
  name: gdask-cluster
data:
  cluster.yaml: |
    cluster:
      manager: kubernetes
      host: 0.0.0.0
      scheduler-port: 8786
      contact-address: tcp://gdask-cluster:8786 # unlike the pod's IP address, the Service survives a restart
      dashboard-address: 0.0.0.0:8787
      threads-per-worker: 2
      memory-limit: 4GiB
      adapt: 0:20
    scheduler:
      state-directory: /var/lib/gdask
    plugins:
      cluster:
        kubernetes:
          config:
            image: registry.example.org/gdask:1.0
            pod:
              spec:
                securityContext: {runAsNonRoot: true, runAsUser: 1000, runAsGroup: 1000}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: gdask-cluster
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: gdask-cluster
rules:
  - apiGroups: [""]
    resources: [pods, pods/log, secrets]
    verbs: [create, get, list, watch, patch, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: gdask-cluster
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: gdask-cluster}
subjects:
  - {kind: ServiceAccount, name: gdask-cluster}
---
apiVersion: v1
kind: Service
metadata:
  name: gdask-cluster
spec:
  selector: {app.kubernetes.io/name: gdask, app.kubernetes.io/component: cluster}
  publishNotReadyAddresses: true # workers reconnect without waiting for the readiness probe
  ports:
    - {name: scheduler, port: 8786}
    - {name: dashboard, port: 8787}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: gdask-cluster
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 1Gi}}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: gdask-cluster
spec:
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {app.kubernetes.io/name: gdask, app.kubernetes.io/component: cluster}
  template:
    metadata:
      labels: {app.kubernetes.io/name: gdask, app.kubernetes.io/component: cluster}
    spec:
      serviceAccountName: gdask-cluster
      terminationGracePeriodSeconds: 120
      securityContext: {runAsNonRoot: true, runAsUser: 1000, runAsGroup: 1000, fsGroup: 1000, fsGroupChangePolicy: OnRootMismatch}
      containers:
        - name: cluster
          image: registry.example.org/gdask-kubectl:1.0
          command: [gdask, --config=/etc/gdask/cluster.yaml]
          env:
            - {name: TMPDIR, value: /tmp}
          envFrom:
            - secretRef: {name: gdask}
          readinessProbe:
            httpGet: {path: /health, port: 8787}
            periodSeconds: 5
          resources:
            requests: {cpu: "1", memory: 1Gi}
            limits: {memory: 1Gi}
          securityContext: {readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: config, mountPath: /etc/gdask}
            - {name: state, mountPath: /var/lib/gdask}
            - {name: temporary, mountPath: /tmp}
      volumes:
        - {name: config, configMap: {name: gdask-cluster}}
        - {name: state, persistentVolumeClaim: {claimName: gdask-cluster}}
        - {name: temporary, emptyDir: {}}
