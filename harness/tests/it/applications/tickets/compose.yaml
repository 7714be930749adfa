services:
  front:
    image: ${IMAGE}
    command: [/usr/bin/python3, -S, /app/server.py, front, /data, "${BUGS:-none}"]
    volumes: ["./server.py:/app/server.py:ro", "front:/data"]
    ports: ["8000:8000"]
    depends_on: [ledger]
  ledger:
    image: ${IMAGE}
    command: [/usr/bin/python3, -S, /app/server.py, ledger, /data, none]
    volumes: ["./server.py:/app/server.py:ro", "ledger:/data"]
    expose: [8000]
volumes: { front: {}, ledger: {} }
