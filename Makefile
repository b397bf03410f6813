# Two commands do everything: `make verify` (the verdict on a real stack) and `make test` (the project's own tests).
.DEFAULT_GOAL := help
SHELL := /bin/bash
PATH := $(PATH):/usr/local/go/bin
export PATH
TOPOLOGY ?= 3node
PROFILE ?= gate
N ?= 10
DEADLINE ?= $(or $(RMQ_DEADLINE),120)
RESULTS := reports/allure-results
PY := .venv/bin/python
PYTEST := .venv/bin/pytest

.PHONY: help verify nightly matrix test unit live sabotage lines gate bench soak options scenarios claims report images engine environment clean

help:  ## this list
	@grep -hE '^[a-z]+:.*##' $(MAKEFILE_LIST) | sed 's/:.*## /\t/' | expand -t 14

engine:  ## a docker engine with compose, installed where it is missing (root on Debian)
	@scripts/engine.sh

environment:  ## .venv from requirements.lock
	@scripts/bootstrap.sh

images: engine environment  ## the images of the default line, pulled or built (RMQ_VERSION, RMQ_REGISTRY)
	@.venv/bin/rmqha images build

verify: environment  ## the verification run on the reference stack, with its reports (ended after DEADLINE=120 minutes)
	@rm -rf $(RESULTS)
	@status=0; .venv/bin/rmqha verify --install-engine --rmq-topology=$(TOPOLOGY) --rmq-profile=$(PROFILE) --rmq-deadline=$(DEADLINE) \
	   --alluredir=$(RESULTS) --junitxml=reports/junit.xml || status=$$?; \
	 [ ! -d $(RESULTS) ] || scripts/report.sh $(RESULTS) reports/allure-report || echo "verify: the HTML report was not built; the verdict stands"; \
	 exit $$status

nightly:  ## the gate and far more on this line and topology, with its reports (PROFILE=weekly: everything)
	@$(MAKE) --no-print-directory verify PROFILE=nightly

# Shells export their height as LINES: a line of RabbitMQ has a dot.
matrix: engine environment  ## promises by RabbitMQ lines (LINES="3.10 4.0:khepri" PROFILE=gate), one run after the other
	@$(PY) -m scripts.matrix $(if $(findstring .,$(LINES))$(findstring command,$(origin LINES)),$(LINES)) --profile=$(PROFILE) --rmq-topology=$(TOPOLOGY) --rmq-deadline=$(DEADLINE)

test: images  ## ruff, mypy, unit, plugin, contract and sabotage tests
	.venv/bin/ruff check .
	.venv/bin/ruff format --check .
	.venv/bin/mypy
	$(PYTEST) tests/unit tests/plugin -q -n auto --dist loadgroup
	$(PYTEST) tests/contract -q
	$(PYTEST) tests/sabotage -q

unit: environment  ## the tests that need no engine
	$(PYTEST) tests/unit tests/plugin -q -n auto --dist loadgroup

sabotage: images  ## planted defects must be red
	$(PYTEST) tests/sabotage -v

live: images  ## each fault measured at the affected peer (not part of `make test`)
	$(PYTEST) tests/live -v

lines: engine environment  ## a cluster of each RabbitMQ line: formed, loaded through the VIP, its leader killed
	@.venv/bin/rmqha images build --all-lines
	$(PY) scripts/lines.py

gate: images  ## bad and harmless configurations that the gate has not judged yet: tests/mutation/README.md
	$(PY) -m tests.mutation.run_mutants --missing

bench: images  ## what the harness costs: bring-up, rates, ledger, our share (RUN=folder of a run)
	@$(PY) -m scripts.bench $(if $(RUN),--run $(RUN))

soak: images  ## the gate N times unattended (N=10 PROFILE=gate MINUTES=limit), each with its seed and evidence
	@$(PY) -m scripts.soak --runs $(N) --profile $(PROFILE) $(if $(MINUTES),--minutes $(MINUTES))

options: environment  ## docs/options.md from the table of settings
	@$(PY) -m scripts.options

scenarios: environment  ## docs/scenarios.md from the tests in suites/
	@$(PY) -m scripts.scenarios

claims: environment  ## docs/claims.md, what an old how-to says and what the scenarios show of it
	@$(PY) -m scripts.claims

report:  ## the allure HTML from the last results
	@scripts/report.sh $(RESULTS) reports/allure-report

clean:  ## what dead runs left on the engine
	@.venv/bin/rmqha clean
