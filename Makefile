# Everything that a developer types; `make help` lists it. What is more than a few lines is in tools/.
#
# The targets below "On a cluster" start a testbed. `demo`, `test-rest`, `system`, `e2e` and `bench` use your own cluster
# instead if you set KUBECONFIG, SLKV_KAFKA and IMAGE (see CONTRIBUTING.md).

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
.DELETE_ON_ERROR:
MAKEFLAGS += --no-builtin-rules --no-print-directory

PYTHON ?= python3
# The tests start hundreds of Python processes. Without bytecode files, each one compiles all its dependencies again.
unexport PYTHONDONTWRITEBYTECODE
VERSION := $(shell sed -n 's/^version = "\(.*\)"$$/\1/p' pyproject.toml)
export IMAGE ?= localhost/sharedlogkv:$(VERSION)
# The chart and the install.yaml of `make release` install the image REGISTRY/sharedlogkv.
REGISTRY ?= localhost
# Further arguments of pytest, as in `make unit ARGS="-k token -x"`.
export ARGS ?=
# KEEP=1 leaves the testbed running after the tests, so that you can use it with `tools/testbed/testbed sh`. The next
# run of the tests replaces it.
export KEEP ?=
# KEEP_GOING=1 runs the later stages also after a failure.
export KEEP_GOING ?=
# The parts of `make test-long` to run, as in STAGES="e2e chaos". STAGES=pending runs those that have not passed.
export STAGES ?=
# SECONDS is the duration of `make chaos`, `make fuzz` and `make simulate-replicas`. Without it, `make simulate-replicas`
# runs for one minute. SEED repeats an earlier run.
SECONDS ?= 1800
export SEED ?=

VENV := .venv
VENV_INPUTS := pyproject.toml constraints.txt $(wildcard replica/console_libraries/*.*)
BIN := $(VENV)/bin
PYTEST := $(BIN)/python -m pytest
# One process for each processor. Add `-n 0` to ARGS for a debugger.
PARALLEL := -n auto --maxprocesses 4 --dist loadfile
# Tests marked `slow` run in `make test-rest` or `make test-long`, and when their own target is called.
check coverage: export PYTEST_ADDOPTS = -m 'not slow'
# These targets test the sources that `pip install` gives to users, even if build/compiled exists.
check coverage: export UNCOMPILED = 1
WITH_BROKER := $(BIN)/python -m tests.support.log.kafka_broker
PIPELINE := $(PYTHON) -m tools.pipeline
TESTBED := tools/testbed/testbed

.PHONY: help
help: ## List the targets
	@awk -F ':.*## ' '/^##@/ {print "\n" substr($$0, 5)} /^[a-z0-9-]+:.*## / {printf "  %-18s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

##@ Try it

# Only the command line names a cluster. A CONTEXT in the environment may be meant for another program.
typed_option = $(if $(findstring command line,$(origin $(2))),$(1)="$$$(2)")

.PHONY: demo
demo: ## Show the store and its operator (CONTEXT=kind-kind: on this cluster of yours, without root)
	@$(PYTHON) -m demo $(call typed_option,--context,CONTEXT) $(call typed_option,--image,IMAGE)

.PHONY: demo-kubernetes
demo-kubernetes: ## Show a hosted Kubernetes control plane whose only state is one Kafka topic
	@$(PYTHON) -m demo kubernetes $(call typed_option,--context,CONTEXT)

.PHONY: demo-undo
demo-undo: ## Delete a prefix under load, and bring it back with one command (no cluster, no root)
	@$(PYTHON) -m demo undo

.PHONY: demo-down
demo-down: ## Remove the demos' clusters (CONTEXT=: what the demo has added to this cluster)
	@$(PYTHON) -m demo remove $(call typed_option,--context,CONTEXT)

##@ Set up

.PHONY: venv
venv: $(VENV)/.installed ## Create .venv with the project and all that its tests need

$(VENV)/.installed: $(VENV_INPUTS)
	tools/create-venv $(PYTHON) '.[dev]'
	$(BIN)/python replica/console_libraries/fetch.py # An installation goes on without them, but the tests can't.
	touch $@ $(VENV)/.programs

$(VENV)/.programs: $(VENV_INPUTS)
	tools/create-venv $(PYTHON) .
	touch $@

##@ Without a cluster

.PHONY: test
test: ## Run the unit tests, and a store on a real Kafka (at most 8 minutes; no cluster, no root)
	@$(PIPELINE) test

.PHONY: check
check: format-check lint types layers unit property ## Format, lint, types, layers, unit and property tests: before every commit

.PHONY: format
format: venv ## Format the code
	$(BIN)/ruff format .

.PHONY: format-check
format-check: venv ## Check the format
	$(BIN)/ruff format --check .

.PHONY: lint
lint: venv ## Lint
	$(BIN)/ruff check .

.PHONY: types
types: venv ## Check the types of the sources, the demo and the tools
	$(BIN)/mypy client operator replica server-common demo tools

.PHONY: layers
layers: venv ## Check the import layers
	@# Only the imported package knows both of its folders.
	PYTHONPATH=client:server-common $(BIN)/python -c 'import sharedlogkv, importlinter.cli as cli; cli.lint_imports_command()'

.PHONY: workflows
workflows: ## Check the GitHub Actions workflows
	$(PYTHON) -m tools.workflows

.PHONY: unit
unit: venv ## Run the unit tests
	$(PYTEST) tests/unit $(PARALLEL) $(ARGS)

.PHONY: property
property: venv ## Run the property tests
	$(PYTEST) tests/property $(PARALLEL) $(ARGS)

.PHONY: test-simulator
test-simulator: checkers ## Run whole replicas in virtual time: the scenarios and the fixed seeds
	$(PYTEST) tests/simulation -n 2 $(ARGS)

.PHONY: simulate-replicas
simulate-replicas: checkers ## Run whole replicas in virtual time with random faults (SECONDS=, SEED=)
	$(BIN)/python -m tests.simulation $(if $(SEED),--seed $(SEED)) \
	  $(if $(filter file,$(origin SECONDS)),,--seconds $(SECONDS)) $(ARGS)

.PHONY: models
models: venv ## Check the TLA+ models of the election, compacted logs, watches and leases
	$(BIN)/python -m tests.models

# Three workers, because these tests mostly wait. On one processor, parallel tests make replicas miss their deadlines.
# `-n 0` runs the tests one after the other.
INTEGRATION_WORKERS = $(if $(filter 1,$(shell nproc)),0,3)
.PHONY: integration
integration: venv ## Run the tests of the replica's servers, its processes, and its log on a real Kafka
	case "$${PYTEST_ADDOPTS-}" in *"not slow"*) ;; *) $(BIN)/python -m tests.support.s3_server ;; esac
	$(WITH_BROKER) $(PYTEST) tests/integration -n $(INTEGRATION_WORKERS) --dist loadfile $(ARGS)

.PHONY: newest-python
newest-python: ## Run the tests of TLS, the clients and the command on the newest supported Python
	@$(PIPELINE) newest-python

.PHONY: coverage
coverage: venv ## Print the lines that the unit, property and integration tests run in their own processes
	$(WITH_BROKER) $(PYTEST) tests/unit tests/property tests/integration $(PARALLEL) --cov $(ARGS)

# The four recipes run at the same time, because they mostly wait.
.PHONY: recipes
recipes: venv ## Run docs/recipes.md with Prometheus, Chromium, curl and flagd's libraries (root installs Chromium)
	$(BIN)/python -m tests.recipes.programs
	$(PYTEST) tests/recipes -n 4 --dist loadfile $(ARGS)

.PHONY: console
console: venv ## Test the console in Chromium (root installs Chromium)
	command -v chromium >/dev/null || tools/install-debian-packages chromium
	$(BIN)/python replica/console_libraries/fetch.py
	$(PYTEST) tests/console -m 'not slow' $(ARGS)

.PHONY: test-etcd
test-etcd: ## Judge etcd's API with the tests and clients of other projects (ETCD_SERVER=etcd judges etcd itself)
	@$(PIPELINE) test-etcd

.PHONY: fuzz
fuzz: venv ## Fuzz HTTP, the peers' protocol and the tokens for half an hour each, at the same time (SECONDS=)
	$(BIN)/python -m tests.fuzz --seconds $(SECONDS) $(ARGS)

.PHONY: fuzz-short
fuzz-short: venv ## Fuzz each target with a few thousand inputs
	$(BIN)/python -m tests.fuzz

.PHONY: simulate
simulate: venv ## Run the autoscaler's simulation, and update tests/autoscaler/README.md
	$(BIN)/python -m tests.autoscaler

##@ On a cluster

.PHONY: test-all
test-all: ## Run `make test` and `make test-rest`, as CI does (needs root)
	$(MAKE) --jobs=1 $(if $(filter-out 0,$(KEEP_GOING)),--keep-going) test test-rest

.PHONY: test-rest
test-rest: ## Run the checks and tests that `make test` leaves out (needs root)
	@$(PIPELINE) test-rest

.PHONY: test-long
test-long: ## Run what CI leaves out: slow tests, all nemeses, long fuzzing, other versions (STAGES=)
	@$(PIPELINE) test-long

.PHONY: test-long-status
test-long-status: ## List the stages of `make test-long`, and which have passed on the present product code
	@$(PIPELINE) test-long-status

.PHONY: test-upgrade
test-upgrade: ## Test the data, the clients, the replicas and the chart of each earlier release against this checkout
	@$(PIPELINE) test-upgrade

.PHONY: system
system: ## Run the tests against a real API server, and against brokers that fail or demand a login
	@$(PIPELINE) system

.PHONY: e2e
e2e: ## Run the tests of the real images on a real cluster
	@$(PIPELINE) e2e

.PHONY: test-kubernetes
test-kubernetes: ## Test a Kubernetes control plane on a store: a move, conformance, faults, and our end-to-end tests
	@$(PIPELINE) test-kubernetes

.PHONY: getting-started
getting-started: ## Run the commands of docs/getting-started.md on an empty cluster
	@$(PIPELINE) getting-started

VERSIONS := oldest newest
.PHONY: test-versions
test-versions: ## Test with the oldest and the newest Kafka and API server (docs/production.md)
	for versions in $(VERSIONS); do TESTBED_VERSIONS=$$versions $(PIPELINE) test-versions; done

.PHONY: chaos
chaos: ## Kill, freeze and cut off replicas and brokers for half an hour (SECONDS=, SEED=), and judge what clients saw
	ARGS="--seconds $(SECONDS) $(if $(SEED),--seed $(SEED)) $(ARGS)" $(PIPELINE) chaos

# Clear the testbed's JVM options, which trade throughput for a fast start, and its brokers' short timeouts.
.PHONY: bench
bench: export TESTBED_JAVA_OPTS =
bench: export TESTBED_KAFKA_DEFAULTS = 1
bench: ## Measure the figures of docs/performance.md, in about 40 minutes (ARGS="--baseline COMMIT")
	$(PIPELINE) bench

.PHONY: bench-operator
bench-operator: export TESTBED_KAFKA_DEFAULTS = 1
bench-operator: ## Measure the operator with up to 1,000 stores, in about 20 minutes (ARGS="--sizes 1,100")
	@$(PIPELINE) bench-operator

.PHONY: bench-autoscaling
bench-autoscaling: ## Measure the autoscaler with three kinds of clients, and draw docs/autoscaling.svg
	@$(PIPELINE) bench-autoscaling

.PHONY: bench-move
bench-move: ## Measure how long a move to another topic pauses the writes, in about 10 minutes
	@$(PIPELINE) bench-move

##@ Release

.PHONY: release
release: ## Build images, chart, install.yaml, SBOM and checksums in build/release (REGISTRY=; needs root)
	tools/install-debian-packages arch-test binfmt-support buildah ca-certificates debian-archive-keyring \
	  mmdebstrap python3-venv qemu-user-static
	$(PYTHON) -m tools.release $(REGISTRY)

##@ Parts

.PHONY: compiled
compiled: venv ## Compile the replica into build/compiled, as tests and benchmarks start it
	command -v gcc >/dev/null || tools/install-debian-packages gcc libc6-dev
	test -e "$$($(BIN)/python -c 'import sysconfig; print(sysconfig.get_path("include"))')/Python.h" \
	  || tools/install-debian-packages libpython3-dev
	$(BIN)/python -m tools.replica_program
	PYTHONPATH=build/compiled $(BIN)/python -c 'from sharedlogkv_replica.replication.replica import COMPILED; assert COMPILED'

.PHONY: checkers
checkers: venv ## Build the Go programs that judge the histories of the simulation and the chaos run
	$(BIN)/python -m tests.chaos prepare --checkers

.PHONY: image
image: compiled ## Build the image
	$(TESTBED) image --tag $(IMAGE)

.PHONY: manifests
manifests: ## Set the image in dist/install.yaml, as in `make manifests IMAGE=registry.example/sharedlogkv:TAG`
	sed -E 's|^( +image: ).+|\1$(IMAGE)|; /SLKV_OPERATOR_REPLICA_IMAGE/{n;s|value: .+|value: "$(IMAGE)"|;}' \
	  dist/install.yaml > dist/install.yaml.new
	mv dist/install.yaml.new dist/install.yaml

.PHONY: generate chart-crds
generate: venv ## Write all derived files: the chart's CRD, install.yaml, the version, and the tables in the docs
	$(BIN)/python -m tools.generate

chart-crds: generate ## The same as `make generate`

.PHONY: testbed-build
testbed-build: ## Build the testbed, with helm for the tests of the chart (several minutes the first time)
	$(TESTBED) build --helm

.PHONY: verify-testbed
verify-testbed: venv testbed-build ## Check the testbed itself
	$(PYTEST) tests/testbed $(ARGS)

.PHONY: clean
clean: ## Remove what was built here (not the testbed's cache)
	rm -rf $(VENV) build *.egg-info .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache
	find . -name __pycache__ -type d -prune -exec rm -rf {} +
