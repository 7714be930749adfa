name: ci
on: [push, pull_request]
permissions:
  contents: read
jobs:
  ci:
    # A run without the cache takes about half of this on two cores.
    timeout-minutes: 60
    runs-on: ubuntu-latest
    container:
      image: rust:1-bookworm
      options: --privileged --init --volume /var/lib/docker
      # In the env of the job, this would also redirect the runner's own docker client.
      env:
        DOCKER_HOST: unix:///run/docker-of-tests.sock
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/tools
      - uses: Swatinem/rust-cache@v2
      - run: .ci/run
