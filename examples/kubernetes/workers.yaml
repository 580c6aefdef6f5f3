# Workers for the scheduler in scheduler.yaml. To scale them, run:
#   kubectl scale deployment gdask-workers --replicas=10

apiVersion: apps/v1
kind: Deployment
metadata:
  name: gdask-workers
  labels: {app.kubernetes.io/name: gdask, app.kubernetes.io/component: worker}
spec:
  replicas: 3
  selector:
    matchLabels: {app.kubernetes.io/name: gdask, app.kubernetes.io/component: worker}
  template:
    metadata:
      labels: {app.kubernetes.io/name: gdask, app.kubernetes.io/component: worker}
    spec:
      automountServiceAccountToken: false # this pod runs user code
      terminationGracePeriodSeconds: 120 # time to move results to other workers
      securityContext: {runAsNonRoot: true, runAsUser: 1000, runAsGroup: 1000, fsGroup: 1000}
      containers:
        - name: worker
          image: registry.example.org/gdask:1.0 # built from examples/Containerfile
          command: [gdask, worker, "tcp://gdask-scheduler:8786", --nthreads=2]
          env:
            - {name: TMPDIR, value: /tmp} # also holds spilled values
          envFrom:
            - secretRef: {name: gdask}
          resources: # the worker detects the memory limit and stays below it
            requests: {cpu: "2", memory: 4Gi}
            limits: {memory: 4Gi}
          securityContext: {readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: temporary, mountPath: /tmp}
      volumes:
        - {name: temporary, emptyDir: {}}
