# A pull request and a night run the same sweep, with another budget (docs/guides/ci.md).
name: tribunal
on:
  pull_request:
  schedule: [{ cron: "17 2 * * *" }]
permissions:
  contents: read
jobs:
  sweep:
    runs-on: ubuntu-latest
    env:
      BUDGET: ${{ github.event_name == 'schedule' && '60m' || '5m' }}
    steps:
      - uses: actions/checkout@v7
      - name: Install Tribunal from a release of this repository
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          gh release download tribunal-VERSION --pattern "tribunal_*_$(dpkg --print-architecture).deb" --output "$RUNNER_TEMP/tribunal.deb"
          sudo apt-get install -y "$RUNNER_TEMP/tribunal.deb"
      - name: Allow the namespaces of the simulator
        if: runner.environment == 'github-hosted'
        run: sudo sysctl --ignore kernel.apparmor_restrict_unprivileged_userns=0
      - name: Get the images
        run: docker compose pull --ignore-buildable && docker compose build
      # Add a step here that installs what your tests need.
      - name: Replay the stored bugs
        if: hashFiles('bugs/**/*.tribunal', 'bugs/**/*.scenario') != ''
        run: tribunal replay bugs/ --trust
      - name: Go on with what earlier sweeps have learned
        id: corpus
        uses: actions/cache/restore@v6
        with:
          path: store/corpus
          key: tribunal-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: tribunal-
      - name: Sweep
        run: |
          COMMAND
      # A sweep that has found a bug has learned something too.
      - if: ${{ !cancelled() && github.event_name == 'schedule' && steps.corpus.outcome == 'success' }}
        uses: actions/cache/save@v6
        with:
          path: store/corpus
          key: ${{ steps.corpus.outputs.cache-primary-key }}
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: tribunal
          path: |
            store
            !store/**/latest/**
            !store/**/nodes/*/data/**
            !store/**/nodes/volumes/**
            !store/**/*:*
