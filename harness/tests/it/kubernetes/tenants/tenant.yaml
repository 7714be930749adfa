# Another tenant of the cluster. It has a prepared volume, a route, and a server of low priority that writes each POST to a file.
# The test fills in the words in capitals: the directory of its files, and the processor time that makes the machine full.
apiVersion: v1
kind: Namespace
metadata: {name: tenant}
---
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: {name: low}
value: -10
---
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: {name: critical}
value: 100000
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: kept}
provisioner: tribunal.test/directories
reclaimPolicy: Retain
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: fast}
provisioner: tribunal.test/directories
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: restored}
spec: {storageClassName: fast, accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, hostPath: {path: FILES}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: tcproutes.edge.test}
spec:
  group: edge.test
  scope: Namespaced
  names: {kind: TCPRoute, plural: tcproutes}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: shop, namespace: tenant}
data:
  server.py: |
    import os, signal, threading, time, urllib.request
    from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(204)
            self.end_headers()

        def do_POST(self):
            open("/data/orders", "a").write("posted\n")
            self.do_GET()

    def post():
        for _ in range(20):
            try:
                return urllib.request.urlopen(os.environ["UPSTREAM"], b"", 1)
            except OSError:
                time.sleep(0.5)

    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    threading.Thread(target=post).start()
    ThreadingHTTPServer(("", 8080), Handler).serve_forever()
---
apiVersion: v1
kind: Secret
metadata: {name: shop, namespace: tenant}
stringData: {UPSTREAM: "http://shop.tenant.svc.cluster.local/"}
---
apiVersion: v1
kind: Service
metadata: {name: shop, namespace: tenant, annotations: {external-dns.alpha.kubernetes.io/hostname: shop.example}}
spec: {type: NodePort, selector: {app: shop}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: shop, namespace: tenant}
spec:
  selector: {matchLabels: {app: shop}}
  template:
    metadata: {labels: {app: shop}}
    spec:
      priorityClassName: low
      volumes: [{name: code, configMap: {name: shop}}, {name: data, hostPath: {path: FILES}}]
      containers:
        - name: shop
          image: python:1
          command: [python3, /code/server.py]
          envFrom: [{secretRef: {name: shop}}]
          resources: {requests: {cpu: PROCESSORS}}
          readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1}
          volumeMounts: [{name: code, mountPath: /code}, {name: data, mountPath: /data}]
