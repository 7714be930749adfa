name: ci
on: [push, pull_request]
permissions:
  contents: read
jobs:
  ci:
    timeout-minutes: 30
    runs-on: ubuntu-latest
    container:
      image: rust:1-bookworm
      options: --privileged --init --volume /var/lib/docker
    env:
      DOCKER_HOST: unix:///run/docker-of-tests.sock
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/tools
      - run: .ci/run
