name: Tribunal search
description: Installs Tribunal, searches a system for bugs in the simulator, and keeps the corpus for the next search
inputs:
  system:
    description: The path of a definition, or the name of a built-in system
  compose:
    description: The path of a Compose file, instead of a system
  command:
    description: A test suite to run under faults, as a line for the shell
  nemesis:
    description: The faults, such as kill,crash, instead of the default ones
  expect:
    description: "`recovery` for a test suite that may fail during faults"
  release:
    description: The tag of the release that has Tribunal's package
    required: true
  repository:
    description: The repository of that release
    default: ${{ github.repository }}
  token:
    description: A token that may read that release
    default: ${{ github.token }}
  time-budget:
    description: How long to search
    default: 10m
  name:
    description: The name of the corpus and of the artefact; each search of a workflow needs its own
    default: search
runs:
  using: composite
  steps:
    - name: Install Tribunal
      shell: bash
      env:
        GH_TOKEN: ${{ inputs.token }}
        GH_REPO: ${{ inputs.repository }}
        RELEASE: ${{ inputs.release }}
      run: |
        package=$RUNNER_TEMP/tribunal.deb
        gh release download "$RELEASE" --pattern "tribunal_*_$(dpkg --print-architecture).deb" --output "$package" --clobber
        dpkg-deb --extract "$package" "$RUNNER_TEMP/tribunal"
        echo "$RUNNER_TEMP/tribunal/usr/bin" >>"$GITHUB_PATH"

    # A runner of your own outlasts the job, so its settings are left alone.
    - name: Allow the namespaces of the simulator
      if: runner.environment == 'github-hosted' && !job.container.id
      shell: bash
      run: sudo sysctl --ignore kernel.apparmor_restrict_unprivileged_userns=0

    - id: corpus
      uses: actions/cache/restore@v4
      with:
        path: store/corpus/${{ inputs.name }}
        key: tribunal/${{ inputs.name }}/${{ github.run_id }}-${{ github.run_attempt }}
        restore-keys: tribunal/${{ inputs.name }}/

    - name: Search
      shell: bash
      env:
        SYSTEM: ${{ inputs.system }}
        COMPOSE: ${{ inputs.compose }}
        COMMAND: ${{ inputs.command }}
        NEMESIS: ${{ inputs.nemesis }}
        EXPECT: ${{ inputs.expect }}
        BUDGET: ${{ inputs.time-budget }}
        NAME: ${{ inputs.name }}
      run: |
        # Tribunal itself runs a suite in a service, so no shell may hide that command.
        suite=(sh -c "$COMMAND")
        [[ $COMMAND != docker[\ -]compose\ * ]] || eval "suite=($COMMAND)"
        tribunal search ${SYSTEM:+"$SYSTEM"} ${EXPECT:+--expect "$EXPECT"} ${COMPOSE:+--compose "$COMPOSE"} --time-budget "$BUDGET" \
          --corpus "store/corpus/$NAME" --store "store/searches/$NAME" ${NEMESIS:+--nemesis "$NEMESIS"} ${COMMAND:+-- "${suite[@]}"}

    # A search that has found a bug has learned something too.
    - if: always() && steps.corpus.outcome == 'success'
      uses: actions/cache/save@v4
      with:
        path: store/corpus/${{ inputs.name }}
        key: ${{ steps.corpus.outputs.cache-primary-key }}

    # The files of volumes are left out: one name with a colon would make the upload fail. A replay makes them again.
    - if: failure()
      uses: actions/upload-artifact@v4
      with:
        name: ${{ inputs.name }}
        path: |
          store/searches/${{ inputs.name }}
          !store/searches/**/latest/**
          !store/searches/**/nodes/*/data/**
          !store/searches/**/nodes/volumes/**
          !store/searches/**/*:*
