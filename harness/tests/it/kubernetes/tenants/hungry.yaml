# It fits on the machine only in place of the tenant's pod, with its class and also without.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: hungry
spec:
  selector:
    matchLabels:
      app: hungry
  template:
    metadata:
      labels:
        app: hungry
    spec:
      priorityClassName: critical
      terminationGracePeriodSeconds: 1
      containers:
      - name: hungry
        image: python:1
        command: ["python3", "-m", "http.server"]
        resources:
          requests:
            cpu: 500m
