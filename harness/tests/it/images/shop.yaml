# Five services and a job. The entry points of the servers do what those of the official images do. BUG is grpc, https, job, cache or race.
x-python: &python
  image: $IMAGE
  user: service
  volumes: [./shop.py:/shop.py:ro, ./pay.pem:/pay.pem:ro]
  environment: {BUG: "${BUG:-}"}
  expose: [8000]
  depends_on: {migrate: {condition: service_completed_successfully}}

services:
  api: {<<: *python, command: python3 /shop.py api}
  pay: {<<: *python, command: python3 /shop.py pay}
  migrate:
    image: $IMAGE
    depends_on: {db: {condition: service_healthy}}
    command: [sh, -c, "/usr/lib/postgresql/*/bin/psql -h db -U service postgres -c 'CREATE TABLE orders (id text UNIQUE); CREATE TABLE charges (id text, key text UNIQUE)'"]
  db:
    image: $IMAGE
    environment: {PGDATA: /var/lib/postgresql/data}
    volumes: [db:/var/lib/postgresql/data]
    expose: [5432]
    stop_signal: SIGINT
    healthcheck: {test: /usr/lib/postgresql/*/bin/pg_isready}
    entrypoint:
      - sh
      - -ec
      - |
        PATH=$$PATH:$$(echo /usr/lib/postgresql/*/bin)
        mkdir -p /var/run/postgresql
        chmod 700 $$PGDATA
        find $$PGDATA /var/run/postgresql ! -user service -exec chown service {} +
        if [ ! -s $$PGDATA/PG_VERSION ]; then
          gosu service initdb --auth-local=peer
          echo host all all all trust >>$$PGDATA/pg_hba.conf
          sync $$PGDATA/pg_hba.conf
          gosu service pg_ctl -o "-c listen_addresses=''" -w start
          gosu service psql postgres -c 'SELECT 1'
          gosu service pg_ctl -m fast -w stop
        fi
        exec gosu service postgres -c listen_addresses='*'
  queue:
    image: $IMAGE
    working_dir: /data
    volumes: [/data]
    expose: [6379]
    entrypoint: [sh, -ec, 'find . ! -user service -exec chown service {} +; exec setpriv --reuid service --regid service --clear-groups "$$@"', sh]
    command: redis-server --protected-mode no --appendonly yes --appendfsync always
  front:
    image: $IMAGE
    ports: ["8080:80"]
    stop_signal: SIGQUIT
    configs: [nginx.conf]
    command: [sh, -ec, "mkdir -p /var/lib/nginx; exec nginx -c /nginx.conf"]
volumes: {db: {}}
configs:
  nginx.conf:
    content: |
      daemon off; user service; error_log /dev/stderr; events {}
      http { access_log /dev/stdout; server { listen 80; location / { proxy_pass http://api:8000; } } }
