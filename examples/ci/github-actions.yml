# .github/workflows/rabbitmq.yml: verifies the deployment in config/, in three parallel shards.
name: RabbitMQ
on:
  pull_request: # no paths filter: the required check of a skipped workflow stays pending
  push:
    branches: [main] # your default branch
  schedule:
    - cron: "17 4 * * 1,4" # GitHub evicts a cache that is unused for seven days
permissions:
  contents: read
env:
  RMQHA: git+https://git.example.org/pytest-rmqha # replace with the URL of the pytest-rmqha repository
  RMQ_DEPLOYMENT: config
  RMQ_SEED: ${{ github.run_id }} # all shards need the same seed

jobs:
  images: # fills the cache of the default branch, which every pull request can read
    if: ${{ github.event_name != 'pull_request' }}
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v6 # the deployment names the images
      - uses: actions/setup-python@v6
        with:
          python-version: "3.13"
      - run: pip install "$RMQHA"
      - run: rmqha images list | awk '{ print $4 }' > images.txt
      - uses: actions/cache@v5
        with:
          path: images.tar
          key: rmqha-${{ hashFiles('images.txt') }}
      - name: build images
        run: |
          if [ ! -f images.tar ]; then
            rmqha images build
            docker save --output images.tar $(cat images.txt)
          fi

  changes:
    if: ${{ github.event_name == 'pull_request' }}
    runs-on: ubuntu-24.04
    outputs:
      changed: ${{ steps.diff.outputs.changed }}
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 2 # the merge commit and its parents; the first is the base branch
      - id: diff
        run: |
          test -d "$RMQ_DEPLOYMENT" || { echo "::error::RMQ_DEPLOYMENT=$RMQ_DEPLOYMENT is not a folder: correct it"; exit 1; }
          changed=false
          git diff --quiet HEAD^ HEAD -- "$RMQ_DEPLOYMENT" .github/workflows/rabbitmq.yml || changed=true
          echo "changed=$changed" >> "$GITHUB_OUTPUT"

  verify:
    needs: changes
    if: ${{ needs.changes.outputs.changed == 'true' }}
    runs-on: ubuntu-24.04
    timeout-minutes: 40
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3]
    steps:
      - uses: actions/checkout@v6
      - uses: actions/checkout@v6 # the deployed configuration, from which the change is rolled out
        with:
          ref: ${{ github.base_ref }}
          path: deployed
      - uses: actions/setup-python@v6
        with:
          python-version: "3.13"
      - run: pip install "$RMQHA"
      - run: rmqha images list | awk '{ print $4 }' > images.txt
      - uses: actions/cache/restore@v5
        with:
          path: images.tar
          key: rmqha-${{ hashFiles('images.txt') }}
      - run: if [ -f images.tar ]; then docker load --quiet --input images.tar; fi
      - run: rmqha verify --rmq-shard=${{ matrix.shard }}/${{ strategy.job-total }}
        env:
          RMQ_CONFIG_BASE: ${{ hashFiles('deployed/config/**') && 'deployed/config' }}
          RMQ_ROLLOUT: ${{ hashFiles('deployed/config/**') && '1' }}
      - uses: actions/upload-artifact@v6
        if: ${{ !cancelled() }}
        with:
          name: shard-${{ matrix.shard }}
          path: reports

  verdict:
    needs: [changes, verify]
    # A skipped job satisfies a required check, so this one must also run after a failure or a cancellation.
    if: ${{ always() && github.event_name == 'pull_request' && needs.changes.outputs.changed != 'false' }}
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version: "3.13"
      - run: pip install "$RMQHA"
      - uses: actions/download-artifact@v7
        with:
          pattern: shard-*
          path: shards
      - run: rmqha report merge shards/*/*/manifest.json --into=verdict
      - name: annotations and summary
        if: ${{ !cancelled() }}
        run: |
          rmqha report annotations ./verdict
          rmqha report summary ./verdict >> "$GITHUB_STEP_SUMMARY"
      - uses: actions/upload-artifact@v6
        if: ${{ !cancelled() }}
        with:
          name: verdict
          path: verdict
