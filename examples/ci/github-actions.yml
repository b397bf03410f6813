# .github/workflows/rabbitmq.yml: plans a pull request for the deployment in config/, and then runs the scenarios that it
# can affect in three parallel shards. The default branch runs the whole gate.
name: RabbitMQ
on:
  pull_request: # no paths filter: the required check of a skipped workflow stays pending
  push:
    branches: [main] # your default branch
  schedule:
    - cron: "17 4 * * 1,4" # GitHub evicts a cache that is unused for seven days
permissions:
  contents: read
defaults:
  run:
    shell: bash # with pipefail
env:
  # Replace the URL and COMMIT, and copy requirements.lock of that commit to rmqha.lock in your repository.
  RMQHA: git+https://git.example.org/pytest-rmqha@COMMIT
  RMQ_DEPLOYMENT: config
  RMQ_AGREEMENT: agreement.yaml # lists the known failures
  RMQ_SEED: ${{ github.run_id }} # all shards need the same seed

jobs:
  images: # fills the cache of the default branch, which every pull request can read
    if: ${{ github.event_name != 'pull_request' }}
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      # The deployment names the images.
      - uses: actions/checkout@d23441a48e516b6c34aea4fa41551a30e30af803 # v6.1.0
      - uses: actions/setup-python@ece7cb06caefa5fff74198d8649806c4678c61a1 # v6.3.0
        with:
          python-version: "3.13"
      - run: pip install --constraint rmqha.lock "$RMQHA"
      - run: rmqha images list | awk '{ print $4 }' > images.txt
      - uses: actions/cache@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
        with:
          path: images.tar
          key: rmqha-${{ hashFiles('images.txt') }}
      - name: build images
        run: |
          if [ ! -f images.tar ]; then
            rmqha images build
            # List them again, because an image that cannot be pulled is replaced by one that is built.
            rmqha images list | awk '{ print $4 }' | xargs docker save --output images.tar
          fi

  gate: # a pull request leaves out scenarios, and relies on this job for them
    needs: images
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@d23441a48e516b6c34aea4fa41551a30e30af803 # v6.1.0
      - uses: actions/setup-python@ece7cb06caefa5fff74198d8649806c4678c61a1 # v6.3.0
        with:
          python-version: "3.13"
      - run: pip install --constraint rmqha.lock "$RMQHA"
      - run: rmqha images list | awk '{ print $4 }' > images.txt
      - uses: actions/cache/restore@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
        with:
          path: images.tar
          key: rmqha-${{ hashFiles('images.txt') }}
      - run: if [ -f images.tar ]; then docker load --quiet --input images.tar; fi
      - run: rmqha verify --fail-on-new --reports=gate
      - name: summary
        if: ${{ !cancelled() && hashFiles('gate/*/manifest.json') }}
        run: rmqha report summary "$(dirname gate/*/manifest.json)" >> "$GITHUB_STEP_SUMMARY"
      - uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
        if: ${{ !cancelled() }}
        with:
          name: gate-attempt-${{ github.run_attempt }}
          path: gate
          include-hidden-files: true

  changes:
    if: ${{ github.event_name == 'pull_request' }}
    runs-on: ubuntu-24.04
    outputs:
      changed: ${{ steps.diff.outputs.changed }}
    steps:
      - uses: actions/checkout@d23441a48e516b6c34aea4fa41551a30e30af803 # v6.1.0
        with:
          fetch-depth: 2 # the merge commit and its parents; the first is the base branch
      - id: diff
        run: |
          test -d "$RMQ_DEPLOYMENT" || { echo "::error::RMQ_DEPLOYMENT=$RMQ_DEPLOYMENT is not a folder: correct it"; exit 1; }
          test -f "$RMQ_AGREEMENT" || { echo "::error::RMQ_AGREEMENT=$RMQ_AGREEMENT is not a file: correct it"; exit 1; }
          changed=false
          git diff --quiet HEAD^ HEAD -- "$RMQ_DEPLOYMENT" "$RMQ_AGREEMENT" rmqha.lock .github/workflows/rabbitmq.yml || changed=true
          echo "changed=$changed" >> "$GITHUB_OUTPUT"

  plan: # needs no Docker
    needs: changes
    if: ${{ needs.changes.outputs.changed == 'true' }}
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@d23441a48e516b6c34aea4fa41551a30e30af803 # v6.1.0
        with:
          fetch-depth: 2
      # The deployed configuration, which shows what the change takes away. It is the merge commit's first parent,
      # because the base branch may have moved on since.
      - run: git worktree add --detach deployed HEAD^
      - uses: actions/setup-python@ece7cb06caefa5fff74198d8649806c4678c61a1 # v6.3.0
        with:
          python-version: "3.13"
      - run: pip install --constraint rmqha.lock "$RMQHA"
      - run: rmqha verify --plan --fail-on-new --json > plan.json
        env:
          RMQ_CONFIG_BASE: ${{ hashFiles('deployed/config/**') && 'deployed/config' }}
          RMQ_AFFECTED: ${{ hashFiles('deployed/config/**') && '1' }}
      - name: annotations and summary
        if: ${{ !cancelled() }}
        run: |
          rmqha report annotations plan.json
          rmqha report summary plan.json >> "$GITHUB_STEP_SUMMARY"

  verify:
    needs: plan
    runs-on: ubuntu-24.04
    timeout-minutes: 40
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3]
    steps:
      - uses: actions/checkout@d23441a48e516b6c34aea4fa41551a30e30af803 # v6.1.0
        with:
          fetch-depth: 2
      # The deployed configuration, from which the change is rolled out.
      - run: git worktree add --detach deployed HEAD^
      - uses: actions/setup-python@ece7cb06caefa5fff74198d8649806c4678c61a1 # v6.3.0
        with:
          python-version: "3.13"
      - run: pip install --constraint rmqha.lock "$RMQHA"
      - run: rmqha images list | awk '{ print $4 }' > images.txt
      - uses: actions/cache/restore@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
        with:
          path: images.tar
          key: rmqha-${{ hashFiles('images.txt') }}
      - run: if [ -f images.tar ]; then docker load --quiet --input images.tar; fi
      # With -x, a shard stops at its first new failure.
      - run: rmqha verify --fail-on-new -x --shard=${{ matrix.shard }}/${{ strategy.job-total }}
        env:
          RMQ_REPORTS: shards/${{ matrix.shard }}-attempt-${{ github.run_attempt }}
          RMQ_CONFIG_BASE: ${{ hashFiles('deployed/config/**') && 'deployed/config' }}
          # The whole gate runs if the agreement, rmqha.lock or this workflow differs from its copy in deployed/.
          RMQ_AFFECTED: ${{ hashFiles('deployed/config/**') && '1' }}
          # With a new image or member, the gate alone decides, and the summary lists the rollout as not tested.
          RMQ_ROLLOUT: ${{ hashFiles('deployed/config/**') && '1' }}
      - uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
        if: ${{ always() }} # a shard that was cancelled may have failed already
        with:
          # Every attempt is merged, so a rerun can decide what was undecided, and does not hide a failure.
          name: shard-${{ matrix.shard }}-attempt-${{ github.run_attempt }}
          path: shards
          include-hidden-files: true # the merge verifies the checksum of every file

  verdict:
    needs: [changes, plan, verify]
    # A skipped job satisfies a required check, so this one must also run after a failure or a cancellation.
    if: ${{ always() && github.event_name == 'pull_request' && needs.changes.outputs.changed != 'false' }}
    runs-on: ubuntu-24.04
    steps:
      - name: require the plan
        if: ${{ needs.plan.result != 'success' }}
        run: |
          echo "::error::The plan has not passed, so nothing was tested. See the jobs 'changes' and 'plan'."
          exit 1
      - uses: actions/checkout@d23441a48e516b6c34aea4fa41551a30e30af803 # v6.1.0
      - uses: actions/setup-python@ece7cb06caefa5fff74198d8649806c4678c61a1 # v6.3.0
        with:
          python-version: "3.13"
      - run: pip install --constraint rmqha.lock "$RMQHA"
      - uses: actions/download-artifact@37930b1c2abaa49bbe596cd826c3c89aef350131 # v7.0.0
        with:
          pattern: shard-*
          path: shards
          merge-multiple: true
      - name: require the first attempt
        run: |
          if ! ls -d shards/*-attempt-1; then
            echo "::error::The first attempt has no results, as after 'Re-run all jobs'. Push a commit to start afresh."
            exit 1
          fi
      - name: merge
        run: |
          for results in shards/*/allure-results; do cp -R "$results" .; done
          rmqha report merge shards/*/*/manifest.json --fail-on-new --into=verdict --alluredir=allure-results
      - name: annotations and summary
        if: ${{ !cancelled() && hashFiles('verdict/manifest.json') }}
        run: |
          rmqha report annotations ./verdict
          rmqha report summary ./verdict >> "$GITHUB_STEP_SUMMARY"
      - name: Allure report
        if: ${{ !cancelled() && hashFiles('verdict/manifest.json') }}
        continue-on-error: true # it does not decide the check
        run: rmqha report allure allure-results --into=verdict/allure-report
      - uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
        if: ${{ !cancelled() && hashFiles('verdict/manifest.json') }}
        with:
          name: verdict-attempt-${{ github.run_attempt }}
          path: verdict
