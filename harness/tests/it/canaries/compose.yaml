services:
  app:
    image: ${IMAGE}
    command: [/usr/bin/python3, -S, /server.py, 0.0.0.0, /data, peer, /run/secrets/of_file, /run/secrets/of_variable]
    volumes: [./server.py:/server.py:ro, "app:/data"]
    expose: [7000]
    environment:
      DB_PASSWORD: <compose_environment>
      DATABASE_URL: postgres://app:<compose_url>@db/shop
      SMTP_PASSWORD: ${MAIL:-<compose_default>}
      API_TOKEN: ${RELAY}
    env_file: config/app.env
    secrets: [of_file, of_variable]
  peer:
    image: ${IMAGE}
    command: [/usr/bin/python3, -S, /server.py, 0.0.0.0, /data, peer]
    volumes: [./server.py:/server.py:ro, "peer:/data"]
    expose: [7000]
    environment:
      - ROOT_PASSWORD=<compose_list>
volumes:
  app:
  peer:
secrets:
  of_file:
    file: config/login.txt
  of_variable:
    environment: SIGNATURE
