# Three dmalloc nodes as a StatefulSet. See ../containers.md.
apiVersion: v1
kind: Service
metadata:
  name: dmalloc
spec:
  clusterIP: None
  # A node becomes ready only after it has reached its peers, so their names must resolve before that.
  publishNotReadyAddresses: true
  selector: {app: dmalloc}
  ports:
    - {name: messages, port: 7000}
    - {name: https, port: 8000}
---
# For HTTP clients. It routes only to pods that are ready.
apiVersion: v1
kind: Service
metadata:
  name: dmalloc-http
spec:
  selector: {app: dmalloc}
  ports:
    - {name: https, port: 8000}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: dmalloc
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: dmalloc}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: dmalloc
spec:
  serviceName: dmalloc
  replicas: 3 # must match DMALLOC_PEERS
  # The first pod cannot become ready until the others have started.
  podManagementPolicy: Parallel
  # A rolling update ignores the disruption budget, and would delete a pod while another one is down.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {app: dmalloc}
  template:
    metadata:
      labels: {app: dmalloc}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: dmalloc}
      containers:
        - name: dmalloc
          image: dmalloc # replace with the name and tag under which you pushed the image
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: DOMAIN
              value: dmalloc.$(NAMESPACE).svc
            - name: DMALLOC_PEERS
              value: dmalloc-0.$(DOMAIN):7000,dmalloc-1.$(DOMAIN):7000,dmalloc-2.$(DOMAIN):7000
            - name: DMALLOC_ADVERTISE
              value: $(POD).$(DOMAIN):7000
            - name: DMALLOC_CERTS
              value: /etc/dmalloc/certs
            - name: DMALLOC_MEMORY
              value: 1GiB
          ports:
            - {name: messages, containerPort: 7000}
            - {name: https, containerPort: 8000}
          resources:
            requests: {cpu: "1", memory: 4Gi}
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          # Liveness must not depend on certificates, which expire in all pods at once. A live node answers plain HTTP with
          # status 400, which curl counts as success. A tcpSocket probe would pass even if the process hangs.
          startupProbe:
            exec: &alive
              command: [curl, -sS, "http://localhost:8000/healthz"]
            timeoutSeconds: 5
            periodSeconds: 5
            failureThreshold: 120 # time to load a large heap
          livenessProbe:
            exec: *alive
            timeoutSeconds: 5
            failureThreshold: 6
          # An httpGet probe cannot present a client certificate. This one is read-only.
          readinessProbe:
            exec:
              command: [curl, -fsS, --cacert, /etc/dmalloc/certs/ca.crt, --cert, /etc/dmalloc/certs/client.crt,
                        --key, /etc/dmalloc/certs/client.key, "https://localhost:8000/readyz"]
            timeoutSeconds: 5
            periodSeconds: 5
          volumeMounts:
            - {name: data, mountPath: /var/lib/dmalloc}
            - {name: backups, mountPath: /var/backups/dmalloc}
            - {name: certs, mountPath: /etc/dmalloc/certs, readOnly: true}
      volumes:
        - name: certs
          secret: {secretName: dmalloc-certs, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 20Gi}}
    - metadata: {name: backups}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 10Gi}}
