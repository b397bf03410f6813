# .gitlab-ci.yml: plans a merge request for the deployment in config/, and then runs the scenarios that it can affect in
# three parallel shards. The default branch runs the whole gate. Each runner needs a Docker engine that keeps its
# images, curl, npx, the shell executor, the tag docker-host and concurrent = 1.
variables:
  # Replace the URL and COMMIT, and copy requirements.lock of that commit to rmqha.lock in your repository.
  RMQHA: git+https://git.example.org/pytest-rmqha@COMMIT
  RMQ_DEPLOYMENT: config
  RMQ_AGREEMENT: agreement.yaml # lists the known failures
  RMQ_SEED: $CI_PIPELINE_ID # all shards need the same seed

default:
  tags: [docker-host]
  before_script:
    - python3 -m venv .venv
    - source .venv/bin/activate
    - pip install --quiet --constraint rmqha.lock "$RMQHA"

workflow:
  rules:
    - if: $CI_PIPELINE_SOURCE == "merge_request_event"
      changes: &inputs [config/**/*, agreement.yaml, rmqha.lock, .gitlab-ci.yml]
    - if: $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH

# A merge request lists Code Quality findings only if its target branch has a report to compare with. This one is empty,
# because the agreement says which findings are known. Only GitLab Ultimate also marks them in the diff.
baseline:
  stage: build
  rules:
    - if: $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH
  before_script: []
  script:
    - echo '[]' > codequality.json
  artifacts:
    expire_in: never
    reports:
      codequality: codequality.json

gate: # a merge request leaves out scenarios, and relies on this job for them
  stage: test
  rules:
    - if: $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH
      changes: *inputs
  timeout: 60 minutes
  script:
    - rmqha verify --fail-on-new --reports=gate
  artifacts:
    when: always
    paths: [gate]
    reports:
      junit: gate/junit.xml

plan: # needs no Docker
  stage: build
  rules: &merge_requests
    - if: $CI_PIPELINE_SOURCE == "merge_request_event"
  script:
    # Fetch the commit on which the change builds, which shows what it takes away and what it can affect. That is the
    # first parent of a merged result, and otherwise the merge base. The target branch may have moved on since.
    # The whole gate runs if the agreement, rmqha.lock or this file differs from its copy there.
    - &fetch_deployed |
      git fetch --quiet --depth=1 origin "${CI_MERGE_REQUEST_TARGET_BRANCH_SHA:-${CI_MERGE_REQUEST_DIFF_BASE_SHA:?}}"
      mkdir deployed
      git archive FETCH_HEAD | tar -x -C deployed
      if [ -e "deployed/$RMQ_DEPLOYMENT" ]; then export RMQ_CONFIG_BASE="deployed/$RMQ_DEPLOYMENT" RMQ_AFFECTED=1; fi
    - rmqha verify --plan --fail-on-new --json > plan.json || status=$?
    - rmqha report annotations plan.json --format=gitlab > codequality.json
    - rmqha report summary plan.json | tee summary.md
    - exit ${status:-0}
  artifacts:
    when: always
    expose_as: RabbitMQ plan
    paths: [summary.md]
    reports:
      codequality: codequality.json

verify:
  stage: test
  rules: *merge_requests
  parallel: 3
  timeout: 40 minutes
  variables:
    RUNNER_SCRIPT_TIMEOUT: 35m # leaves time for after_script
    ATTEMPTS: $CI_API_V4_URL/projects/$CI_PROJECT_ID/packages/generic/rmqha-shard-$CI_NODE_INDEX/$CI_PIPELINE_ID/attempts.tgz
  script:
    # A retry replaces the artifacts of its job, so the package registry keeps the earlier attempts. Every attempt is
    # merged: a retry can decide what was undecided, and does not hide a failure.
    - |
      answer=$(curl --silent --show-error --location --header "JOB-TOKEN: $CI_JOB_TOKEN" --output attempts.tgz --write-out '%{http_code}' "$ATTEMPTS")
      case $answer in
        200) tar -xzf attempts.tgz ;;
        404) mkdir shards ;;
        *) echo "The package registry has answered $answer, so the earlier attempts are not known."; exit 3 ;;
      esac
    # Nothing is tested unless the registry accepts the attempts.
    - &keep_attempts |
      tar -czf attempts.tgz shards
      curl --fail --silent --show-error --header "JOB-TOKEN: $CI_JOB_TOKEN" --upload-file attempts.tgz "$ATTEMPTS"
    - *fetch_deployed
    # With a new image or member, the gate alone decides, and the summary lists the rollout as not tested.
    - if [ -n "${RMQ_CONFIG_BASE:-}" ]; then export RMQ_ROLLOUT=1; fi
    # With -x, a shard stops at its first new failure.
    - rmqha verify --fail-on-new -x --shard="$CI_NODE_INDEX/$CI_NODE_TOTAL" --reports="shards/$CI_NODE_INDEX-job-$CI_JOB_ID"
  after_script:
    - *keep_attempts
  artifacts:
    when: always
    paths: [shards]
    reports:
      junit: shards/*/junit.xml

verdict:
  stage: deploy
  rules: *merge_requests
  when: always
  script:
    - test -d shards || { echo "Nothing was tested. See the jobs 'plan' and 'verify'."; exit 1; }
    - for results in shards/*/allure-results; do cp -R "$results" .; done
    - rmqha report merge shards/*/*/manifest.json --fail-on-new --into=verdict --alluredir=allure-results || status=$?
    - rmqha report annotations ./verdict --format=gitlab > codequality.json
    - rmqha report summary ./verdict | tee verdict/summary.md
    - rmqha report allure allure-results --into=verdict/allure-report || echo "The Allure report is missing, which does not decide the check."
    - exit ${status:-0}
  artifacts:
    when: always
    expose_as: RabbitMQ verdict
    paths: [verdict/]
    reports:
      codequality: codequality.json
