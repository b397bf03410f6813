# .gitlab-ci.yml: verifies the deployment in config/, in three parallel shards. Each runner needs a Docker engine that
# keeps its images, the shell executor, the tag docker-host and concurrent = 1.
variables:
  # Replace the URL and COMMIT, and copy requirements.lock of that commit to rmqha.lock in your repository.
  RMQHA: git+https://git.example.org/pytest-rmqha@COMMIT
  RMQ_DEPLOYMENT: config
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
      changes: [config/**/*, rmqha.lock, .gitlab-ci.yml]

verify:
  stage: test
  parallel: 3
  timeout: 40 minutes
  script:
    # Fetch the deployed configuration, from which the change is rolled out. With a new image or member, the
    # gate alone decides, and the summary lists the rollout as not tested.
    - git fetch --quiet --depth=1 origin "$CI_MERGE_REQUEST_TARGET_BRANCH_NAME"
    - mkdir deployed
    - if git archive FETCH_HEAD "$RMQ_DEPLOYMENT" | tar -x -C deployed; then export RMQ_CONFIG_BASE="deployed/$RMQ_DEPLOYMENT" RMQ_ROLLOUT=1; fi
    - rmqha verify --rmq-shard="$CI_NODE_INDEX/$CI_NODE_TOTAL"
  artifacts:
    when: always
    paths: [reports]
    reports:
      junit: reports/junit.xml

verdict:
  stage: deploy
  when: always
  script:
    - rmqha report merge reports/*/manifest.json --into=verdict || status=$?
    - rmqha report annotations ./verdict --format=gitlab > codequality.json
    - rmqha report summary ./verdict | tee verdict/summary.md
    - exit ${status:-0}
  artifacts:
    when: always
    expose_as: RabbitMQ verdict
    paths: [verdict/]
    reports:
      codequality: codequality.json
