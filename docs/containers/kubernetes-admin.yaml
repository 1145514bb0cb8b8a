# A pod for administration, which is the only one with the admin certificate. See ../containers.md.
apiVersion: v1
kind: Pod
metadata:
  name: dmalloc-admin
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
      env:
        - name: NAMESPACE
          valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
        - name: DOMAIN
          value: dmalloc.$(NAMESPACE).svc
        - name: DMALLOC_CONNECT
          value: dmalloc-0.$(DOMAIN):7000,dmalloc-1.$(DOMAIN):7000,dmalloc-2.$(DOMAIN):7000
      securityContext:
        readOnlyRootFilesystem: true
        allowPrivilegeEscalation: false
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: certs, mountPath: /etc/dmalloc/certs, readOnly: true}
  volumes:
    - name: certs
      secret: {secretName: dmalloc-admin, defaultMode: 0440}
