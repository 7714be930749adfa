# It belongs to another namespace, and uses both the Service and the directory of the tenant.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: reporter, namespace: reports}
spec:
  selector: {matchLabels: &labels {app: reporter}}
  template:
    metadata: {labels: *labels}
    spec:
      volumes: [{name: data, hostPath: {path: FILES}}]
      initContainers:
        - name: register
          image: python:1
          command:
            - python3
            - -c
            - |
              import urllib.request
              urllib.request.urlopen("http://shop.tenant/", b"")
      containers:
        - {name: a, image: "python:1", command: [sh, -c, "echo lost >/data/report; exec python3 -m http.server"], volumeMounts: [{name: data, mountPath: /data}]}
