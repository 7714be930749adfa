# Its claim looks like any other, and its class has a provisioner. But the tenant's volume fits it.
apiVersion: v1
kind: List
items:
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {name: scratch}
    spec:
      selector: {matchLabels: {app: scratch}}
      template:
        metadata: {labels: {app: scratch}}
        spec:
          terminationGracePeriodSeconds: 1
          containers:
            - {name: a, image: "python:1", command: [sh, -c, "echo lost >/data/orders; exec python3 -m http.server"], volumeMounts: [{name: data, mountPath: /data}]}
          volumes:
            - name: data
              ephemeral: {volumeClaimTemplate: {spec: {storageClassName: fast, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}}
