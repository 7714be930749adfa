name: tools
description: Installs the linters and what the real and the soak tier need, in a privileged container of Debian
runs:
  using: composite
  steps:
    - uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
    - shell: bash
      run: |
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        rustup component add clippy rustfmt
        .ci/tools
        # The nodes' processes must be visible, so the engine runs in this container.
        setsid dockerd --host "$DOCKER_HOST" >/var/log/dockerd.log 2>&1 &
        timeout 60 sh -c 'until docker info >/dev/null 2>&1; do sleep 1; done'
