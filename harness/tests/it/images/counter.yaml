# A test in the layout of Antithesis. Each command is a link to commands.sh.
services:
  store:
    image: $IMAGE
    expose: [6379]
    command: redis-server --protected-mode no --dir /var --appendonly yes --appendfsync ${SYNC:-always}
  client:
    image: $IMAGE
    volumes: [./template:/opt/antithesis/test/v1/counter:ro]
    command:
      - sh
      - -c
      - |
        sleep 3; : >/tmp/ready
        echo '{"antithesis_setup": {"status": "complete"}}' >>$$ANTITHESIS_OUTPUT_DIR/sdk.jsonl
        sleep 9999
