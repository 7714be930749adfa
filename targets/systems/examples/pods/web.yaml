# A web server that exits at once at SIGTERM, and so drops the requests in progress. With DRAINS set to "yes" it is mended: it goes on
# until its Service has stopped sending it requests, and answers those that it has accepted. The image needs `python3`.
#
#   tribunal test web.yaml --on kubernetes --nemesis pod:rollout -- python3 suite.py
apiVersion: v1
kind: ConfigMap
metadata: {name: web}
data:
  web.py: |
    import os, signal, threading, time
    from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            time.sleep(0.3)
            self.send_response(200)
            self.send_header("Content-Length", "2")
            self.end_headers()
            self.wfile.write(b"ok")

    def terminate(*_):
        if os.environ["DRAINS"] != "yes":
            os._exit(0)
        threading.Timer(4, server.shutdown).start()

    server = ThreadingHTTPServer(("", 8080), Handler)
    server.daemon_threads = False
    server.socket.listen(128)
    signal.signal(signal.SIGTERM, terminate)
    server.serve_forever()
    server.server_close()
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      volumes: [{name: code, configMap: {name: web}}]
      containers:
        - name: web
          image: python:1
          command: [python3, /code/web.py]
          env: [{name: DRAINS, value: "no"}]
          ports: [{containerPort: 8080}]
          readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1}
          volumeMounts: [{name: code, mountPath: /code}]
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  selector: {app: web}
  ports: [{port: 80, targetPort: 8080}]
