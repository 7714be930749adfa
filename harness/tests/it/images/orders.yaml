# gunicorn replaces a worker whose heartbeat, the st_ctime of a file without a name, stands still for `--timeout` seconds.
services:
  web:
    image: $IMAGE
    command: python3 /usr/bin/gunicorn --bind 0.0.0.0:8000 --timeout 10 --chdir / orders:application
    environment: {RECONNECTS: "${RECONNECTS:-no}"}
    volumes: [./orders.py:/orders.py:ro]
    ports: ["18000:8000"]
    depends_on: [db]
  db:
    image: $IMAGE
    command: redis-server --protected-mode no
    expose: [6379]
