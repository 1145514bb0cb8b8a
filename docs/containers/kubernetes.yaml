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
      terminationGracePeriodSeconds: 35 # preStop, and 30 s for the node to hand over its work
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
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway # DoNotSchedule would rule out every worker that has no zone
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
            # From version 1.35 on, Kubernetes copies this label from the worker to the pod. An empty value sets no zone.
            - name: DMALLOC_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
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
          # The message port answers these two paths in plain HTTP, so an expired certificate cannot restart all pods at once.
          startupProbe:
            httpGet: {port: messages, path: /healthz}
            timeoutSeconds: 5
            periodSeconds: 5
            failureThreshold: 120 # time to load a large heap
          livenessProbe:
            httpGet: {port: messages, path: /healthz}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {port: messages, path: /readyz}
            timeoutSeconds: 5
            periodSeconds: 5
          # The Service dmalloc-http may still send requests to a pod for a few seconds after its deletion.
          lifecycle:
            preStop:
              exec: {command: [sleep, "5"]}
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
