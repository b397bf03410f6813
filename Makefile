# The two main targets are `make verify` (verify a real stack) and `make test` (test this project).
.DEFAULT_GOAL := help
SHELL := /bin/bash
PATH := $(PATH):/usr/local/go/bin
export PATH
TOPOLOGY ?= $(or $(RMQ_TOPOLOGY),3node)
PROFILE ?= $(or $(RMQ_PROFILE),gate)
N ?= 10
DEADLINE ?= $(or $(RMQ_DEADLINE),120)
MODEL_SERIES ?= 3.8 3.10 4.0 4.3
MODEL_CASES ?= 500
RESULTS := reports/allure-results
PY := .venv/bin/python
PYTEST := .venv/bin/pytest
SETUP := engine environment
# Both venv and programs may run apt-get, so they take turns. pip can work beside it.
SETUP_STEPS := venv "environment programs"
# The expression of markers that selects the tests of each step. An empty one selects all.
TEST_MARKERS ?=
SELECTED_TESTS = -m "$(TEST_MARKERS)"
OLDEST_PYTEST = $(shell sed -n 's/^ *"pytest>=\([0-9.]*\)".*/\1/p' pyproject.toml)
OLDEST_PYDANTIC = $(shell sed -n 's/^ *"pydantic>=\([0-9.]*\)".*/\1/p' pyproject.toml)
OLDEST_FOLDER = $(CURDIR)/.cache/pytest-$(OLDEST_PYTEST)-pydantic-$(OLDEST_PYDANTIC)
# Between them, they reach every function of plugin/pytest_internals.
OLDEST_TESTS := $(addprefix tests/plugin/,installation/test_activation.py installation/test_guest.py runs/test_parallel.py \
  selection/test_plain_tests.py verdicts/test_command_output.py verdicts/test_fail_on_new.py verdicts/test_repetition.py)
# These build the models of the user's files. The sessions above build that of the manifest.
OLDEST_TESTS += $(addprefix tests/unit/,agreement/test_agreement.py campaign/test_schedule_reader.py importers/test_overrides.py)

.PHONY: help verify nightly matrix test lint unit live sabotage audit model servers lines mutants picture bench soak options rules scenarios claims report images apps engine environment sshd shellcheck clean
.PHONY: check docs fast browser venv programs test-all test-slow test-browser test-images test-contract test-servers test-sabotage
.PHONY: test-oldest snapshots

help:
	@awk -F ':.*## ' 'sub(/^##@ /, "") { printf "\n%s:\n", $$0 } /^[a-z-]+:.*## / { printf "  %-13s%s\n", $$1, $$2 }' $(MAKEFILE_LIST)

##@ Verify a stack

verify: environment  ## verify the reference stack and write the reports (stops after DEADLINE=120 minutes)
	@status=0; started=$$(mktemp); trap 'rm -f "$$started"' EXIT; \
	 .venv/bin/rmqha verify --install-engine --rmq-topology=$(TOPOLOGY) --rmq-profile=$(PROFILE) --rmq-deadline=$(DEADLINE) \
	   --alluredir=$(RESULTS) --clean-alluredir --junitxml=reports/junit.xml || status=$$?; \
	 [ ! $(RESULTS) -nt "$$started" ] || $(MAKE) --no-print-directory report || echo "verify: the Allure report was not built; the result is unaffected"; \
	 exit $$status

nightly:  ## run `make verify` with the nightly profile
	@$(MAKE) --no-print-directory verify PROFILE=nightly

# Shells export their height as LINES; a release series is recognised by its dot.
matrix: engine environment  ## verify several release series in turn and compare them (LINES="3.10 4.0:khepri" PROFILE=gate)
	@$(PY) -m scripts.matrix $(if $(findstring .,$(LINES))$(findstring command,$(origin LINES)),$(LINES)) --profile=$(PROFILE) --rmq-topology=$(TOPOLOGY) --rmq-deadline=$(DEADLINE)

report: environment  ## build the Allure report from the latest results (installs npm as root on Debian)
	@command -v npx >/dev/null || [ "$$(id -u)" != 0 ] || { timeout 60 apt-get update -qq && \
	   DEBIAN_FRONTEND=noninteractive timeout 300 apt-get install -y -qq --no-install-recommends npm; } >/dev/null </dev/null || true
	@.venv/bin/rmqha report allure $(RESULTS)

clean:  ## remove the containers, networks and volumes of dead runs
	@.venv/bin/rmqha clean

##@ Prepare the machine

engine:  ## install Docker Engine and Compose if they are missing (as root on Debian)
	@scripts/engine.sh

environment:  ## create .venv from requirements.lock
	@scripts/bootstrap.sh

images: engine environment  ## pull or build the images of the default release series (RMQ_VERSION, RMQ_REGISTRY)
	@.venv/bin/rmqha images build

apps: engine environment  ## build the images of the example applications (APPS="pika java" selects)
	@$(PY) -m scripts.apps $(APPS)

sshd:  ## install the OpenSSH server for the tests of remote workers (as root on Debian; its service stays off)
	@scripts/sshd.sh

shellcheck:  ## install ShellCheck for the tests of upgrade.sh (as root on Debian)
	@scripts/shellcheck.sh

browser:  ## install Chromium and npm for the tests that open the reports (as root on Debian)
	@scripts/browser.sh

##@ Test this project

check:  ## run ruff, mypy and the fast tests (needs no engine)
	@scripts/steps.sh environment "lint fast"

# The sabotage tests run alone, because brokers that compete for the cores miss their time limits.
test:  ## run the linters, build the manual, and run the tests that are not marked as slow, with one real scenario
	@TEST_MARKERS="not slow" scripts/steps.sh $(SETUP_STEPS) "unit lint images docs test-browser test-contract" test-sabotage

test-slow:  ## run only what `make test` leaves out
	@TEST_MARKERS="slow" scripts/steps.sh $(SETUP_STEPS) "unit test-images test-browser" "test-contract test-servers" test-sabotage

test-all:  ## run everything in `make test` and `make test-slow`
	@TEST_MARKERS="" scripts/steps.sh $(SETUP_STEPS) "unit lint docs test-images test-browser" "test-contract test-servers" test-sabotage

# pytest-rerunfailures needs a newer pytest, and none of these tests uses it.
test-oldest: environment  ## run the tests that depend most on pytest and pydantic with the oldest versions that pyproject.toml allows
	$(PY) -m pip install --quiet --disable-pip-version-check --no-deps --upgrade --target $(OLDEST_FOLDER) pytest==$(OLDEST_PYTEST)
	$(PY) -m pip install --quiet --disable-pip-version-check --upgrade --target $(OLDEST_FOLDER) pydantic==$(OLDEST_PYDANTIC)
	PYTHONPATH=$(OLDEST_FOLDER) $(PY) -c 'import pytest; assert pytest.__version__ == "$(OLDEST_PYTEST)", pytest.__version__'
	PYTHONPATH=$(OLDEST_FOLDER) $(PY) -m pytest -q -n auto --dist loadgroup -p no:rerunfailures $(OLDEST_TESTS)

venv:
	@scripts/bootstrap.sh --no-packages

programs:
	@scripts/engine.sh
	@scripts/sshd.sh
	@scripts/shellcheck.sh

test-images: images
	$(PY) -m tests.servers.build_image

test-browser:
	$(PYTEST) tests/browser -q $(SELECTED_TESTS)

test-contract:
	$(PYTEST) tests/contract -q $(SELECTED_TESTS)

test-servers:
	$(PYTEST) tests/servers/test_servers.py -q

test-sabotage:
	$(PYTEST) tests/sabotage -q $(SELECTED_TESTS)

# One step of scripts/steps.sh. --old-file keeps it from repeating the set-up.
timed-%:
	@outcome=" FAILED"; \
	 trap 'printf "%6d s  %s\n" $$SECONDS "$*$$outcome" >>"$$STEP_TIMES"' EXIT; \
	 $(MAKE) $(addprefix --old-file=,$(filter-out $*,$(SETUP))) $* && outcome=""

lint: environment  ## run ruff, import-linter and mypy
	.venv/bin/ruff check .
	.venv/bin/ruff format --check .
	.venv/bin/lint-imports --no-cache
	.venv/bin/mypy

docs: environment  ## build the manual as a site with search, in build/site
	.venv/bin/zensical build --strict --clean

unit: environment  ## run the tests that need no engine
	$(PYTEST) tests/unit tests/plugin -q -n auto --dist loadgroup $(SELECTED_TESTS)

fast: environment  ## run the unit tests that are not marked as slow
	$(PYTEST) tests/unit -q -n auto --dist loadgroup -m "not slow"

##@ Test and measure the harness on real brokers

sabotage: images  ## check that planted defects are detected
	$(PYTEST) tests/sabotage -v

audit: images  ## prove that every promise notices a lost message and a skipped fault (STAGES="3.10 4.3" selects)
	@.venv/bin/rmqha images build --version=4.3
	@$(PY) -m scripts.apps pika
	@$(PY) -m scripts.audit $(STAGES)

model: engine environment  ## compare the model of the broker with real ones (MODEL_SERIES="3.10 4.3" MODEL_CASES=500 MODEL_SEED=1)
	@for series in $(if $(MODEL_IMAGE),,$(MODEL_SERIES)) 3.10; do .venv/bin/rmqha images build --version=$$series || exit; done
	MODEL_SERIES="$(MODEL_SERIES)" MODEL_CASES=$(MODEL_CASES) $(PYTEST) tests/contract/test_broker_model.py -q

live: images sshd  ## measure each fault at the affected peer (not part of `make test-all`)
	$(PYTEST) tests/live -v

servers: images  ## prove `rmqha accept` on containers that imitate servers (takes hours; not part of `make test-all`)
	@.venv/bin/rmqha images build --version=4.0
	$(PYTEST) tests/servers -v

lines: engine environment  ## for each release series, form a cluster, send load through the VIP and kill the leader
	@.venv/bin/rmqha images build --all-lines
	$(PY) scripts/lines.py

mutants: images  ## run the mutants that were not measured on this commit (see tests/mutation/README.md)
	@.venv/bin/rmqha images build --version=4.3
	$(PY) -m tests.mutation.run_mutants --since HEAD

bench: images  ## measure the harness: start-up time, message rates, ledger, a profile of the gate and overhead (RUN=folder of a run)
	@$(PY) -m scripts.bench $(if $(RUN),--run $(RUN))

soak: images  ## repeat a profile unattended, keeping each seed and its evidence (N=10 PROFILE=gate MINUTES=limit)
	@$(PY) -m scripts.soak --runs $(N) --profile $(PROFILE) $(if $(MINUTES),--minutes $(MINUTES))

##@ Generate files

options: environment  ## generate docs/options.md from the table of settings
	@$(PY) -m scripts.options

rules: environment  ## generate docs/rules.md from the diagnosis rules
	@$(PY) -m scripts.rules

scenarios: environment  ## generate the catalogue and docs/scenarios.md from the tests in suites/
	@$(PY) -m scripts.scenarios

claims: environment  ## generate examples/howto-2016/claims.md, which compares an old how-to's claims with the scenarios
	@$(PY) -m scripts.claims

snapshots: environment  ## write tests/snapshots again, after a change to the wording or the layout of the output
	@rm -f tests/snapshots/*.txt
	@RENEW_SNAPSHOTS=1 $(PYTEST) -q $$(grep -rlw --include='test_*.py' check_snapshot tests)

picture: environment  ## save the README's picture of a report (RUN=folder of a run; needs Chromium)
	@$(PY) -m scripts.picture $(RUN)
