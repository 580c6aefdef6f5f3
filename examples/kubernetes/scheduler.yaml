# A scheduler that keeps its state when it crashes or is restarted, rescheduled or upgraded. Programs and workers connect to
# tcp://gdask-scheduler:8786 using the token in the "gdask" Secret. Create the Secret once, then apply the manifests:
#   kubectl create secret generic gdask --from-literal=GDASK_TOKEN=$(openssl rand -hex 32)
#   kubectl apply -f scheduler.yaml -f workers.yaml

apiVersion: v1
kind: Service
metadata:
  name: gdask-scheduler
  labels: {app.kubernetes.io/name: gdask, app.kubernetes.io/component: scheduler}
spec:
  selector: {app.kubernetes.io/name: gdask, app.kubernetes.io/component: scheduler}
  ports:
    - {name: scheduler, port: 8786}
    - {name: dashboard, port: 8787}
---
apiVersion: apps/v1
kind: StatefulSet # guarantees that at most one scheduler runs at a time
metadata:
  name: gdask-scheduler
  labels: {app.kubernetes.io/name: gdask, app.kubernetes.io/component: scheduler}
spec:
  serviceName: gdask-scheduler
  replicas: 1
  selector:
    matchLabels: {app.kubernetes.io/name: gdask, app.kubernetes.io/component: scheduler}
  template:
    metadata:
      labels: {app.kubernetes.io/name: gdask, app.kubernetes.io/component: scheduler}
    spec:
      automountServiceAccountToken: false # this pod runs user code
      terminationGracePeriodSeconds: 120 # time for plugins to close and the journal to be synced
      # By default, every mount would make the private journal accessible to the group.
      securityContext: {runAsNonRoot: true, runAsUser: 1000, runAsGroup: 1000, fsGroup: 1000, fsGroupChangePolicy: OnRootMismatch}
      containers:
        - name: scheduler
          image: registry.example.org/gdask:1.0 # built from examples/Containerfile
          command: [gdask, scheduler, --host=0.0.0.0, --port=8786, "--dashboard-address=0.0.0.0:8787"]
          env:
            - {name: GDASK_SCHEDULER__STATE_DIRECTORY, value: /var/lib/gdask} # persists across restarts
            - {name: GDASK_CLUSTER__DASHBOARD_HOSTS, value: gdask-scheduler} # serve all pages under the Service's name
            - {name: TMPDIR, value: /tmp}
          envFrom:
            - secretRef: {name: gdask}
          ports:
            - {name: scheduler, containerPort: 8786}
            - {name: dashboard, containerPort: 8787}
          readinessProbe:
            httpGet: {path: /health, port: dashboard}
            periodSeconds: 5
          resources:
            requests: {cpu: "1", memory: 1Gi}
            limits: {memory: 1Gi}
          securityContext: {readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: state, mountPath: /var/lib/gdask}
            - {name: temporary, mountPath: /tmp}
      volumes:
        - {name: temporary, emptyDir: {}}
  volumeClaimTemplates:
    - metadata: {name: state}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 1Gi}}
