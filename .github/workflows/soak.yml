name: soak
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  soak:
    strategy:
      fail-fast: false
      matrix:
        part: [tests, docs, fuzz, kernels, arm64]
    timeout-minutes: 360
    runs-on: ubuntu-latest
    container:
      image: rust:1-bookworm
      options: --privileged --init --volume /var/lib/docker
      # In the env of the job, this would also redirect the runner's own docker client.
      env:
        DOCKER_HOST: unix:///run/docker-of-tests.sock
    steps:
      - uses: actions/checkout@v7
        with:
          # A test takes the examples of a release from its commit.
          fetch-depth: 0
      - uses: ./.github/actions/tools
      - run: .ci/tools soak
      - run: just soak ${{ matrix.part }}
      - if: ${{ !cancelled() && matrix.part == 'docs' }}
        run: cargo deny check advisories
