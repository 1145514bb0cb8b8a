# A pod that runs no node, for reading the claims of a pod that is gone. See ../containers.md.
apiVersion: v1
kind: Pod
metadata:
  name: dmalloc-rescue
spec:
  automountServiceAccountToken: false
  enableServiceLinks: false
  terminationGracePeriodSeconds: 0
  securityContext:
    runAsNonRoot: true
    fsGroup: 10001
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: rescue
      image: dmalloc # replace as in kubernetes.yaml
      command: [sleep, infinity]
      securityContext:
        readOnlyRootFilesystem: true
        allowPrivilegeEscalation: false
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: data, mountPath: /var/lib/dmalloc}
        - {name: backups, mountPath: /var/backups/dmalloc}
  # Name the claims of the pod that you want to read. If one of them is lost, remove it here and in volumeMounts.
  volumes:
    - name: data
      persistentVolumeClaim: {claimName: data-dmalloc-0}
    - name: backups
      persistentVolumeClaim: {claimName: backups-dmalloc-0}
