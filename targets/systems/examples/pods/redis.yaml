# Redis with a Sentinel in each pod. It loses acknowledged writes when the primary is cut off. The image needs `redis-server`, `sh`,
# `cat`, `sleep` and `getent`.
#
#   tribunal test redis --on kubernetes --manifests redis.yaml --workload set --nemesis partition:isolate:primaries
apiVersion: v1
kind: Service
metadata: {name: redis}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: redis}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: redis}
data:
  start: |
    # Both programs rewrite their configurations, so these are written only once.
    until getent hosts redis-0.redis && getent hosts "$POD.redis"; do sleep 1; done
    if [ "$1" = redis ] && [ ! -e redis.conf ]; then
      printf '%s\n' "protected-mode no" "appendonly yes" "appendfsync always" "repl-diskless-sync-delay 0" \
        "replica-announce-ip $POD.redis" >redis.conf
      [ "$POD" = redis-0 ] || echo "replicaof redis-0.redis 6379" >>redis.conf
    fi
    if [ "$1" = sentinel ] && [ ! -e sentinel.conf ]; then
      cat >sentinel.conf <<END
    sentinel resolve-hostnames yes
    sentinel announce-hostnames yes
    sentinel announce-ip $POD.redis
    sentinel monitor main redis-0.redis 6379 2
    sentinel down-after-milliseconds main 1000
    sentinel failover-timeout main 5000
    END
    fi
    name=$1
    shift
    exec redis-server "$name.conf" "$@"
  ready: |
    # A failover needs replicas and other Sentinels. Sentinel adds each to its configuration when it has found it.
    case $(cat /data/sentinel.conf) in *known-replica*known-replica*) ;; *) exit 1 ;; esac
    case $(cat /data/sentinel.conf) in *known-sentinel*known-sentinel*) ;; *) exit 1 ;; esac
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: redis}
spec:
  serviceName: redis
  replicas: 3
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: redis}}
  template:
    metadata: {labels: {app: redis}}
    spec:
      volumes: [{name: scripts, configMap: {name: redis}}]
      containers:
        - &redis
          name: redis
          image: redis:1
          command: [sh, /scripts/start, redis]
          workingDir: /data
          env: [{name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]
          ports: [{containerPort: 6379}]
          readinessProbe: {tcpSocket: {port: 6379}, periodSeconds: 1}
          volumeMounts: [{name: data, mountPath: /data}, {name: scripts, mountPath: /scripts}]
        - <<: *redis
          name: sentinel
          command: [sh, /scripts/start, sentinel, --sentinel]
          ports: [{containerPort: 26379}]
          readinessProbe: {exec: {command: [sh, /scripts/ready]}, periodSeconds: 1}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
