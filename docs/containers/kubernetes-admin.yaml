# A pod for administration, which is the only one with the admin certificate. See ../containers.md.
# `kubectl drain` refuses to evict a pod that has no controller, or an emptyDir volume. This one has neither problem.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: dmalloc-admin
spec:
  replicas: 1
  selector:
    matchLabels: {app: dmalloc-admin}
  template:
    metadata:
      labels: {app: dmalloc-admin}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 0
      securityContext:
        runAsNonRoot: true
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: admin
          image: dmalloc # replace as in kubernetes.yaml
          command: [sleep, infinity]
          workingDir: /tmp
          env:
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: DOMAIN
              value: dmalloc.$(NAMESPACE).svc
            - name: DMALLOC_CONNECT
              value: dmalloc-0.$(DOMAIN):7000,dmalloc-1.$(DOMAIN):7000,dmalloc-2.$(DOMAIN):7000
            - name: DMALLOC_CERTS
              value: /etc/dmalloc/certs
            - name: DMALLOC_DATA # this pod has no node, and `doctor` checks that the directory is writable
              value: /tmp
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: certs, mountPath: /etc/dmalloc/certs, readOnly: true}
            - {name: scratch, mountPath: /tmp}
      volumes:
        - name: certs
          secret: {secretName: dmalloc-admin, defaultMode: 0440}
        # For the files of `sysdump`, `doctor` and `snap save`. It is deleted with the pod.
        - name: scratch
          ephemeral:
            volumeClaimTemplate:
              spec:
                accessModes: [ReadWriteOnce]
                resources: {requests: {storage: 5Gi}}
