# `view` prints what it sees, which must be the same in the simulator as with an engine.
services:
  prepare:
    image: $IMAGE
    command: [sh, -c, "sleep 1; echo prepared >/shared/file"]
    volumes: [shared:/shared]
  view:
    build: {context: ., args: [IMAGE]}
    image: $IMAGE-view
    hostname: viewer
    environment: {B: "$$5 {{ it }}"}
    depends_on: {prepare: {condition: service_completed_successfully}}
    volumes: [shared:/shared:ro, ./bound:/var/run/bound, ./bound/file:/etc/one]
    tmpfs: /tmp
    secrets: [password]
    command:
      - sh
      - -ec
      - |
        echo begin; id -u; hostname; pwd; env | grep '^[BCHP]\|^A=' | sort
        cat /data/first /shared/file /run/bound/file /etc/one /run/secrets/password
        (echo >/shared/file) 2>&1 || echo changed >/run/bound/file
        echo changed >/etc/one
        chown -R service:service /data
        setpriv --reuid service --regid service --groups 7 sh -c 'id; stat -c %U:%G /data; find /data ! -user service'
        setpriv --reuid service setpriv --reuid root id 2>/dev/null || echo there is no way back
        echo '{"antithesis_assert":{"hit":true,"must_hit":true,"assert_type":"always","message":"it is viewed","condition":${HOLDS:-true}}}' \
          >>$${ANTITHESIS_OUTPUT_DIR:-/tmp}/sdk.jsonl
        echo end
  store:
    image: $IMAGE
    user: service
    restart: on-failure
    depends_on: {view: {condition: service_completed_successfully}}
    ports: ["16379:6379"]
    volumes: [/data]
    healthcheck: {test: [CMD, redis-cli, ping]}
    command:
      - sh
      - -c
      - |
        if mkdir /tmp/started; then sleep 9 & exit 3; fi
        exec redis-server --protected-mode no --dir /data --appendonly yes --appendfsync ${SYNC:-always}
volumes: {shared: {}}
secrets: {password: {file: ./bound/file}}
