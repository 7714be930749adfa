name: soak
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  soak:
    timeout-minutes: 360
    runs-on: ubuntu-latest
    container:
      image: rust:1-bookworm
      options: --privileged --init --volume /var/lib/docker
    env:
      DOCKER_HOST: unix:///run/docker-of-tests.sock
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/tools
      - run: .ci/tools soak
      - run: just soak
      - if: ${{ !cancelled() }}
        run: cargo deny check advisories
