# The votes as a team would run them: names, a build, a job, a volume, replicas, a health check and restart policies.
services:
  store:
    build: .
    container_name: votes-store
    command: [python3, /votes.py, store, 0.0.0.0, "false"]
    environment: { PRICE: "$$5" }
    volumes: [data:/data]
    restart: always
    healthcheck:
      test: [CMD, python3, /votes.py, request, 127.0.0.1, total]
      interval: 1s
      timeout: 20s
  open:
    build: .
    command: [python3, /votes.py, request, votes-store, open]
    depends_on: { store: { condition: service_healthy } }
  web:
    build: .
    command: [python3, /votes.py, web, 0.0.0.0, store]
    expose: [7000]
    deploy: { replicas: 2 }
    restart: on-failure
    depends_on: { open: { condition: service_completed_successfully } }
volumes:
  data: { name: votes-data }
