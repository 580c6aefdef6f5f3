# The text after "##" documents a target. Run `make` without arguments to list them.
# The make that comes with macOS ignores .SHELLFLAGS.
SHELL := /bin/bash -eu -o pipefail
.DEFAULT_GOAL := help

# Output directories. They are relative, because make would split the checkout's path at spaces. Only the
# command line overrides them: VENV or TOOLS in the environment may belong to another project.
BIN        := bin
TOOLS      := $(BIN)/tools
WHEELS     := dist
VENV       := .venv
OLDEST     := .venv-oldest
ECOSYSTEM  := .venv-ecosystem
JUPYTERLAB := .venv-jupyterlab
DASKTESTS  := .dask-tests
# The environment that make compare-environments sends.
SENT := .venv-sent
# Where released commits are extracted and built.
RELEASES := $(BIN)/released
# Where the Dask releases that make fingerprints reads are downloaded.
DASKRELEASES := $(BIN)/dask-releases

$(foreach name,BIN TOOLS WHEELS VENV OLDEST ECOSYSTEM JUPYTERLAB DASKTESTS SENT RELEASES DASKRELEASES, \
  $(if $(filter-out 1,$(words $($(name))) $(words x$($(name))x)),$(error $(name) must be a path without spaces, got "$($(name))")))
$(if $(wildcard .tools/examples.work),,$(error run make in the checkout, or use make -C CHECKOUT))
$(if $(findstring :,$(CURDIR)),$(error search paths cannot contain the colon in "$(CURDIR)"; move the checkout))

# $(call absolute,PATH) is a shell word. The shell reads the checkout's path from the environment, so it may contain quotes.
export CHECKOUT := $(CURDIR)
absolute = $(if $(filter /%,$(1)),,"$$CHECKOUT"/)$(1)
COMMAND     := $(call absolute,$(BIN))/gdask
VENV_PYTHON := $(call absolute,$(VENV))/bin/python

GO      ?= go
VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo devel)
# A plugin keeps its own engine only if it has the same stamp as gdask. The tool runs here even in a cross-compilation.
STAMP    = $(shell GOOS= GOARCH= $(STATIC) $(GO) run -trimpath ./cmd/buildstamp)
LDFLAGS  = -w -X main.version=$(VERSION) $(STAMP)
# Otherwise LDFLAGS in the environment would make every command of every recipe run that tool.
unexport LDFLAGS
FUZZTIME ?= 10s
EVENTS  ?= 1000000
TIME    ?= 10m
CHAOSTIME ?= 60s
# The URL or directory of a Git repository with distributed's release tags, and the suites of its tests to run.
DASK_REPOSITORY ?= https://github.com/dask/distributed
SUITES := $(if $(WORKERS),workers,scheduler client)
# A Python interpreter of version gdaskprogram.OldestPython, with NumPy and pandas. If empty, its tests are skipped.
OLDEST_PYTHON ?=
# Interpreters that test the package in addition to python3, and the tests they run.
PACKAGE_OLDEST_PYTHON ?=
PACKAGE_NEWEST_PYTHON ?=
PACKAGE_TESTS ?= test_package.py test_daskpage.py
NEWEST_GO ?= go1.27.3
PKGS    := ./...
UI      := core/scheduler/dashboard/ui
# These packages' tests take longest and mostly wait, so they start first.
SLOWEST := ./cmd/gdask ./sdk/gdask ./core/cluster
# The race detector has nothing to find in pure state machines, parsers and static checks, and makes them ten times slower.
SEQUENTIAL := ./core/scheduler/state/... ./core/scheduler/coord ./sdk/worker/state ./core/cluster/pool ./core/cluster/adaptive \
  ./core/scheduler/batch ./core/scheduler/diagnosis ./core/scheduler/session ./core/scheduler/uploads ./core/scheduler/journal/record \
  ./core/scheduler/message ./core/scheduler/options ./core/scheduler/statefile ./core/config ./plugins/configjson ./plugins/lockfile \
  ./cmd/gdask/batches/define ./cmd/gdask/pages ./cmd/gdask/skeleton ./sdk/internal/configstruct ./sdk/status \
  $(addprefix ./sdk/helper/,dump field heap keytable pickle placeholder ring textutil units/...) \
  ./core ./core/compatibility ./cmd/gdask-vet/...
# These packages test concurrent code within one process.
IN_PROCESS := ./core/scheduler ./core/scheduler/loop ./core/scheduler/journal ./sdk/internal/client ./sdk/worker/internal/engine ./sdk/wire
# These packages test through child processes, which are the test binary again. The race detector would instrument all of them.
COMMANDS := ./cmd/gdask $(addprefix ./cmd/gdask/,bench chaos install) ./core/cluster/settings ./core/doctest ./sdk/conformance/...
SIMULATION := ./core/scheduler/simulation
# make test leaves out the examples, the simulation and the tools for developers, each of which links most of gdask.
AUXILIARY := ./examples/... ./cmd/gdask-vet/... ./cmd/scalebench ./cmd/gdask/bench ./cmd/gdask/chaos ./sdk/conformance/... $(SIMULATION)
# $(call packages,PATTERNS) and $(call packages-except,PATTERNS) list the directories of packages.
packages = $(patsubst github.com/gdask/gdask/%,./%,$(shell $(GO) list -e -find $(1)))
packages-except = $(filter-out $(call packages,$(1)),$(call packages,$(PKGS)))
MODULES := examples/worker-minimal examples/comm-quic
# Without cgo, an executable runs on any Linux distribution, starts faster and uses 1 MiB
# less memory. On macOS, system metrics need cgo.
STATIC  := $(if $(filter linux,$(shell $(GO) env GOOS)),CGO_ENABLED=0)

# All targets, and the builds that tests start, compile with the flags of the wheel and of gdask plugin install,
# so they share compiled packages. Linking is faster without debug information (-w).
export GOFLAGS := -trimpath -ldflags=-w $(filter-out -trimpath -ldflags=-w,$(shell $(GO) env GOFLAGS))
ifneq ($(STATIC),)
export CGO_ENABLED := 0
endif

# The compiler and linker are faster if they collect garbage only when their heap gets large.
# TEST_ENV keeps that setting from the tests.
FAST_BUILD := GOGC=off GOMEMLIMIT=1GiB
TEST_ENV   := env -u GOGC -u GOMEMLIMIT
# This unit test downloads packages and compiles gdask again, so it runs with the wheel's tests.
PIP_BUILD_TEST := test_pip_builds_from_repository_url

# How many packages go test builds or runs at a time. CI sets it to 1 for steps that run in pairs.
TEST_JOBS ?= 2
GO_TEST = $(GO) test -vet=off -p $(TEST_JOBS)
PYTEST  = $(VENV)/bin/python -m pytest -q

# The gate runs these parts of the long suites, as the targets named *-quick. A new file is in the full run unless it is listed here.
# Each of the Python files shares one cluster among its tests.
GATE_INTEROP := $(patsubst %,sdk/python/tests/interop/test_%.py,interop actors annotations coordination task_values task_worker task_shuffles)
GATE_PACKAGE := $(patsubst %,sdk/python/tests/wheel/test_%.py,short_calls functions graphs stream lost_connections lives simulation)
LATEST_RELEASE  := $(shell tail -n 1 core/compatibility/testdata/released.txt)
GATE_COMPATIBLE := ^TestReleased|^TestCompare_|^TestMixedVersions_/$(LATEST_RELEASE)
GATE_NETWORK    := ^TestVanishedHost_WorkMoves
# The full run sets EXCEPT_GATE, to leave those parts out.
except-gate = $(if $(EXCEPT_GATE),$(1))

# The example plugins are separate modules. In a workspace with gdask, they share its compiled packages.
WORKSPACE := GOWORK="$$CHECKOUT"/.tools/examples.work

.PHONY: always help build plugins demo tour test test-go test-python race compatible compatible-lists simulate simulate-quick conformance sql-example lint lint-python vet format-check fmt generate generate-check tidy-check cross portable portable-test bench bench-scale bench-streams bench-targets compare compare-stopping compare-classes compare-client compare-environments compare-network compare-python compare-release compare-schedulers compare-values compare-workloads chaos network-test network-bench fuzz golden interop interop-oldest newest-go wire-check wire-diff fingerprints manual pages dashboard dashboard-check dashboard-test jupyterlab-test screenshots dist wheel package-test ecosystem dask-tests dask-tests-quick dask-tests-table dask-tests-select tools venv clean ci ci-full release-check download race-long test-long compatible-quick interop-quick network-test-quick package-test-quick package-test-default package-test-oldest package-test-newest package-test-wheel dask-tests-reachable without-speedups dask-upgrade

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / {printf "  %-19s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

build: ## build the gdask command and the examples into bin/
	@mkdir -p $(BIN)
	$(FAST_BUILD) $(GO) build -ldflags '$(LDFLAGS)' -o $(BIN)/ ./cmd/gdask ./examples/taxi ./examples/localcluster ./examples/quickstart ./examples/coordinate ./examples/python-digits ./examples/slow-job

plugins: $(BIN)/plugins/gdask-plugin-worker-mycustom $(BIN)/plugins/gdask-plugin-comm-quic ## build the example plugins into bin/plugins/, where bin/gdask finds them

$(BIN)/plugins/gdask-plugin-worker-mycustom: example = worker-minimal
$(BIN)/plugins/gdask-plugin-comm-quic: example = comm-quic
$(BIN)/plugins/%: always
	@mkdir -p $(BIN)/plugins
	$(WORKSPACE) $(GO) build -ldflags '$(LDFLAGS)' -o $@ ./examples/$(example)

always:

demo: ## build bin/gdask, then run a job on a plugin worker class and compare it with a plain loop
	@GO="$(GO)" LDFLAGS='$(LDFLAGS)' .tools/demo.sh

tour: build ## demonstrate and check the features of local clusters, from Go and from the command line
	$(BIN)/localcluster
	GDASK_BIN=$(COMMAND) examples/localcluster/commands.sh

test: ## run the fast Go tests, the Python unit tests and a Python job on a plugin worker class
	@problem=$$(.tools/python-problem.sh); \
	if [ -z "$$problem" ]; then \
	  $(MAKE) --no-print-directory test-go test-python; \
	  echo "The Go and Python tests passed."; \
	else \
	  $(MAKE) --no-print-directory test-go; \
	  echo "The Go tests passed."; \
	  echo "skipped: the Python unit tests and the Python job: $$problem."; \
	fi

FAST_TESTS = $(filter-out $(call packages,$(AUXILIARY)),$(call packages,-f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' $(PKGS)))

test-go: ## run only the fast Go tests (no network, Python or root needed)
	@echo "Compiling and running the Go tests. The slowest package comes first, and takes a few minutes."
	@$(FAST_BUILD) $(GO_TEST) -short -parallel 8 -timeout 30m -exec '$(TEST_ENV)' $(SLOWEST) $(FAST_TESTS) | \
	  { n=0; while IFS= read -r line; do \
	    case $$line in "ok  "* | FAIL?github.com/*) printf '[%3d/%d] ' $$((++n)) $(words $(FAST_TESTS)) ;; esac; printf '%s\n' "$$line"; done; }

test-python: $(VENV)/.unit-ready ## run only the Python part of make test
	$(FAST_BUILD) $(GO) build -ldflags '$(LDFLAGS)' -o $(BIN)/test/ ./cmd/gdask
	$(FAST_BUILD) $(WORKSPACE) $(GO) build -ldflags '$(LDFLAGS)' -o $(BIN)/test/plugins/gdask-plugin-worker-mycustom ./examples/worker-minimal
	$(PYTEST) sdk/python/tests/unit -k 'not $(PIP_BUILD_TEST)'
	GDASK_BIN=$(call absolute,$(BIN))/test/gdask $(PYTEST) sdk/python/tests/interop/test_localcluster_plugins.py::test_plugin_class_inherits_program_environment

# A process built with -race sleeps for a second on exit unless GORACE says otherwise. Programs that
# tests build use the same cgo setting as `make build`, so that they share its build cache.
RACE_TEST = CGO_ENABLED=1 $(FAST_BUILD) GORACE=atexit_sleep_ms=0 $(GO_TEST) -race -parallel 8 -timeout 30m -exec '$(TEST_ENV) $(STATIC)'

race: ## run the tests of the scheduler, journal, client, engine and wire protocol with the race detector
	$(RACE_TEST) $(IN_PROCESS)

# These tests skip themselves, which go test does not print.
REPORT_KUBERNETES = test -n "$${KUBERNETES_BIN:-}" || command -v kube-apiserver >/dev/null || \
  echo "skipped: the Kubernetes tests, because KUBERNETES_BIN is not set"

race-long: ## run the tests of the other concurrent packages, including the slow ones, with the race detector
	$(RACE_TEST) $(call packages-except,$(SEQUENTIAL) $(IN_PROCESS) $(COMMANDS))
	@$(REPORT_KUBERNETES)

# $(call left-out,PACKAGE) is not empty if make test runs only some of its tests, or none.
left-out = $(filter $(subst /...,%,$(AUXILIARY)),$(1))$(shell grep -ls 'testing.Short()' $(1)/*_test.go)

test-long: build ## run what test and the race targets leave out: slow tests of the command and of sequential packages, memory tests, and a tiny bench-scale
	$(GO_TEST) -parallel 8 -timeout 20m $(foreach p,$(call packages,$(SEQUENTIAL) $(COMMANDS)),$(if $(call left-out,$(p)),$(p)))
	$(GO_TEST) -run 'TestLargeValues_ReadKillsNoWorker|TestMove_CountsOnce|TestMemory_ResultsExceedLimit' ./core/cluster ./core/doctest ./sdk/helper/sharedmemory
	$(if $(STATIC),$(MAKE) --old-file=build bench-scale SIZES=4 DASK_SIZES=none TASK_TIME=1ms TIMEOUT=5m ROWS='join status tree named-worker time-limit dashboard retire lose')
	@$(REPORT_KUBERNETES)

COMPATIBLE_TEST = RELEASES=$(call absolute,$(RELEASES)) GDASK_PYTHON=$(VENV_PYTHON) $(GO_TEST) -tags compatible -count=1 -parallel 2 -timeout 40m ./core/compatibility

compatible: venv ## check that everything in the released commits still works the same way; RUN selects tests, and CANDIDATE another commit
	$(COMPATIBLE_TEST) -run '$(RUN)' -skip '$(call except-gate,$(GATE_COMPATIBLE))' -candidate=$(CANDIDATE)

compatible-quick: venv ## check the names of all releases, and mixed versions with the latest
	$(COMPATIBLE_TEST) -run '$(GATE_COMPATIBLE)'

compatible-lists: venv ## record the commit RELEASED as a release that make compatible checks against
	@test -n "$(RELEASED)" || { echo "missing commit: make compatible-lists RELEASED=1a2b3c4d"; exit 1; }
	cd core/compatibility/testdata && mkdir -p $(RELEASED) && touch $(RELEASED)/exceptions.txt && { grep -qx $(RELEASED) released.txt || echo $(RELEASED) >>released.txt; }
	$(COMPATIBLE_TEST) -run '^TestReleased' -released $(RELEASED)

manual: build venv ## run the commands in README.md and core/docs, and check their output
	GDASK_BIN=$(COMMAND) GDASK_PYTHON=$(VENV_PYTHON) $(GO) test -tags manual -vet=off -count=1 -timeout 40m -parallel 2 ./core/doctest \
	  -run '^($(shell grep -l '^//go:build manual' core/doctest/*_test.go | xargs sed -n 's/^func \(Test[A-Za-z0-9_]*\).*/\1/p' | paste -sd'|' -))$$'

pages: ## regenerate the reference pages in core/docs: keys, commands and features
	$(GO) test ./cmd/gdask -count=1 -run TestGeneratedPages -write-pages

$(UI)/node_modules/.package-lock.json: $(UI)/package-lock.json
	cd $(UI) && npm ci --ignore-scripts --loglevel=error

dashboard: $(UI)/node_modules/.package-lock.json ## build the embedded dashboard assets from core/scheduler/dashboard/ui (needs npm)
	$(GO) test ./core/scheduler/dashboard -count=1 -run TestTypeScript_TypesMatchJSON -write-types
	cd $(UI) && npm run --silent build

dashboard-check: dashboard ## lint and type-check the TypeScript, and fail if the committed assets are stale
	cd $(UI) && npm run --silent lint
	@git diff --exit-code --stat -- $(UI)/src/types.ts core/scheduler/dashboard/web/assets || { echo "the dashboard assets are stale; commit the output of make dashboard"; exit 1; }

dashboard-test: build $(UI)/node_modules/.package-lock.json ## test the dashboard of a live cluster in Chromium, or in the browser named by CHROMIUM
	$(GO) build -ldflags '$(LDFLAGS)' -o $(BIN)/dashboard-test/gdask-plugin-worker-retry ./examples/worker-retry
	cd $(UI) && npm run --silent build && GDASK_BIN=$(COMMAND) timeout 600 node --enable-source-maps --test --test-reporter=spec node_modules/.tests/*.test.mjs

jupyterlab-test: build $(UI)/node_modules/.package-lock.json $(JUPYTERLAB)/.ready ## test the dashboard's panels in JupyterLab with Dask's extension (not part of ci)
	cd $(UI) && npm run --silent build && GDASK_BIN=$(COMMAND) JUPYTERLAB=$(call absolute,$(JUPYTERLAB)) SCREENSHOTS=$(call absolute,$(BIN))/jupyterlab-test \
	  timeout 900 node --enable-source-maps --test --test-reporter=spec node_modules/.tests/jupyterlab.mjs

$(JUPYTERLAB)/.ready: $(UI)/tests/jupyterlab-requirements.txt
	python3 -m venv $(JUPYTERLAB)
	$(JUPYTERLAB)/bin/python -m pip install --quiet --disable-pip-version-check --no-compile -r $<
	touch $@

screenshots: dashboard ## regenerate the manual's screenshots
	$(MAKE) build
	cd $(UI) && GDASK_BIN=$(COMMAND) node node_modules/.tests/screenshots.mjs "$$CHECKOUT"/core/docs/pictures

dist: ## build self-contained archives for Linux and macOS into dist/
	VERSION='$(VERSION)' .tools/dist.sh

wheel: ## build Python wheels into dist/, for Linux and Windows, or for PLATFORMS such as "linux/arm64 darwin/arm64"
	for platform in $(or $(PLATFORMS),linux/amd64 linux/arm64 windows/amd64); do \
	  GDASK_VERSION='$(VERSION)' GOOS=$${platform%/*} GOARCH=$${platform#*/} \
	    python3 -m pip wheel --quiet --disable-pip-version-check --no-deps --wheel-dir $(WHEELS) ./sdk/python; done
	@ls -l $(WHEELS)/*.whl

package-test: package-test-default package-test-oldest package-test-newest ## install the wheel into new environments outside the tree and test it there

package-test-wheel:
	rm -rf $(BIN)/wheel
	$(MAKE) wheel WHEELS=$(BIN)/wheel PLATFORMS=$$($(GO) env GOHOSTOS)/$$($(GO) env GOHOSTARCH)

package-test-default: package-test-wheel venv
	SHARED=$(call absolute,$(VENV)) $(call package-test,python3,requirements.txt,sdk/python/tests/wheel $(call except-gate,$(GATE_PACKAGE:%=--ignore=%)))
	$(PYTEST) sdk/python/tests/unit/test_build.py::$(PIP_BUILD_TEST)

package-test-quick: package-test-wheel venv ## run the gate's part of package-test
	SHARED=$(call absolute,$(VENV)) $(call package-test,python3,requirements.txt,$(GATE_PACKAGE))

package-test-oldest: package-test-wheel
	$(if $(PACKAGE_OLDEST_PYTHON),$(call package-test,$(PACKAGE_OLDEST_PYTHON),requirements-oldest.txt,$(addprefix sdk/python/tests/wheel/,$(PACKAGE_TESTS))),@echo "skipped: PACKAGE_OLDEST_PYTHON is not set")

package-test-newest: package-test-wheel
	$(if $(PACKAGE_NEWEST_PYTHON),$(call package-test,$(PACKAGE_NEWEST_PYTHON),requirements.txt,$(addprefix sdk/python/tests/wheel/,$(PACKAGE_TESTS))),@echo "skipped: PACKAGE_NEWEST_PYTHON is not set")

package-test = GDASK_TESTED_RELEASE='$(VERSION)' .tools/package-test.sh $(1) $(BIN)/wheel/*.whl sdk/python/$(2) $(3)

ecosystem: package-test-wheel $(ECOSYSTEM)/.ready ## test the wheel with xarray, joblib, XGBoost, LightGBM, Optuna, Prefect and Snakemake
	$(ECOSYSTEM)/bin/python -m pip install --quiet --disable-pip-version-check --no-deps --force-reinstall $(BIN)/wheel/*.whl
	env -u GDASK_BIN -u GDASK_PYTHON -u PYTHONPATH $(ECOSYSTEM)/bin/python -m pytest -v -p no:cacheprovider sdk/python/tests/ecosystem

$(ECOSYSTEM)/.ready: sdk/python/tests/ecosystem/requirements.txt
	python3 -m venv $(ECOSYSTEM)
	$(ECOSYSTEM)/bin/python -m pip install --quiet --disable-pip-version-check --no-compile -r $<
	touch $@

simulate-quick: ## run the simulation of the whole system with its fixed seeds
	$(GO_TEST) -count=1 $(SIMULATION)

simulate: ## search new seeds: of the whole system for TIME (default 10m), then of the state machines for EVENTS events
	$(GO) test -count=1 -timeout 0 -run TestSimulation_KeepsGuarantees -v $(SIMULATION) -time=$(TIME) -first=$$(date +%s)000
	$(GO) test -count=1 -timeout 0 -run TestSimulation_ConvergesUnderFaults -v ./core/scheduler/state/simulate -events=$(EVENTS) -first=$$(date +%s)000

conformance: build plugins sql-example ## install the example plugins, and run the conformance suites on them and on the built-in ones
	$(WORKSPACE) .tools/install-examples.sh $(COMMAND)
	$(BIN)/gdask plugin test mycustom
	$(BIN)/gdask plugin test threadpool
	$(BIN)/gdask plugin test quic
	$(BIN)/gdask plugin test comm/tcp
	$(foreach m,$(MODULES),$(GO) -C $(m) vet ./...; $(GO) -C $(m) test -vet=off ./...;)

# SQLite takes a minute to compile, so only this target builds it, and go vet does not analyze it.
sql-example: venv ## test examples/worker-sql from Go and from Python
	$(WORKSPACE) GDASK_PYTHON=$(VENV_PYTHON) $(GO) test -tags python -vet=off -timeout 15m ./examples/worker-sql/...

lint: $(TOOLS)/golangci-lint ## run golangci-lint and gdask-vet
	$(TOOLS)/golangci-lint run $(PKGS)
	$(GO) run ./cmd/gdask-vet $(PKGS)

lint-python: venv ## lint all Python files and type-check the packages
	cd sdk/python && $(VENV_PYTHON) -m ruff check --quiet --output-format concise --config pyproject.toml ../.. ../../examples/worker-python/gdask-plugin-worker-warm
	cd sdk/python && $(VENV_PYTHON) -m mypy --no-error-summary

vet: format-check ## check formatting and run go vet
	$(GO) vet $(PKGS)

format-check: ## fail if a Go file is not formatted
	@out=$$(gofmt -l $$(git ls-files '*.go')); test -z "$$out" || { echo "not formatted, run make fmt:"; echo "$$out"; exit 1; }

fmt: ## format all Go files
	gofmt -w $$(git ls-files '*.go')

generate: $(TOOLS)/msgp ## regenerate message codecs and plugin contracts (needs protoc)
	PATH=$(call absolute,$(TOOLS)):$$PATH $(GO) generate $(PKGS)

generate-check: generate ## fail if generated code is stale
	@git diff --exit-code -I 'protoc  *v' -- '*_gen.go' '*.pb.go' || { echo "generated code is stale; commit the output of make generate"; exit 1; }
	@new=$$(git ls-files --others --exclude-standard -- '*_gen.go' '*.pb.go'); test -z "$$new" || { echo "generated code is not committed: $$new"; exit 1; }

tidy-check: ## fail if go.mod or go.sum is not tidy
	$(GO) mod tidy -diff
	for m in $(MODULES) examples/worker-sql; do (cd $$m && $(GO) mod tidy -diff); done

cross: ## check that the code compiles for macOS (with tests) and Windows (without)
	CGO_ENABLED=0 GOOS=darwin GOARCH=arm64 $(GO) vet $(PKGS)
	CGO_ENABLED=0 GOOS=windows GOARCH=amd64 $(GO) build $(PKGS)

portable: ## build bin/portable/gdask for Linux with the code that macOS uses; go test takes -overlay bin/portable/overlay.json too
	@mkdir -p $(BIN)/portable
	$(GO) run .tools/portable/main.go $(BIN)/portable
	$(GO) build -overlay $(BIN)/portable/overlay.json -ldflags '$(LDFLAGS)' -o $(BIN)/portable/ ./cmd/gdask

LIKE_MACOS = GO='$(GO)'; source .tools/portable/environment.sh

# The last line avoids $(MAKE), which a dry run would execute.
portable-test: portable venv ## test clusters of that build, then run make test with that code and macOS's TMPDIR; Python's Linux-only features are hidden too
	$(WORKSPACE) $(GO) build -overlay $(BIN)/portable/overlay.json -ldflags '$(LDFLAGS)' -o $(BIN)/portable/plugins/gdask-plugin-worker-mycustom ./examples/worker-minimal
	$(LIKE_MACOS); export GDASK_BIN=$(call absolute,$(BIN))/portable/gdask GDASK_PYTHON=$(VENV_PYTHON); \
	$(GO) test -tags portable -vet=off -count=1 -timeout 10m ./core/portable; \
	timeout 900 $(PYTEST) sdk/python/tests/portable
	$(LIKE_MACOS); make --no-print-directory test BIN=$(BIN)/portable

bench: build plugins ## run the Go benchmarks, then gdask bench with processes and with threads
	$(GO) test -run '^$$' -bench . -benchmem -benchtime 0.5s ./sdk/wire ./core/scheduler/state
	$(GO) test -run '^$$' -bench Admission -benchtime 5s ./sdk/gdask
	$(BIN)/gdask bench --processes --reference --worker-class mycustom
	$(BIN)/gdask bench --threads --reference

bench-streams: ## compare the CPU time of a stream and of a shuffle with plain goroutines
	$(GO) test -run '^$$' -bench Stream -benchtime 1x ./sdk/gdask
	$(GO) test -run '^$$' -bench Shuffle -benchtime 5x ./sdk/gdask

bench-targets: build ## measure crash recovery, the journal, fair sharing and batches against their targets; TARGETS selects, SCALE=0.01 shrinks
	$(BIN)/gdask bench --repeats 7 --scale $(or $(SCALE),1) $(or $(TARGETS),crashes journal recovery journal-size sharing commands array command-crashes)

# SCHEDULERS lists gdask executables, to compare several in one run. DASK_SIZES=none leaves Dask out.
bench-scale: build $(if $(filter none,$(DASK_SIZES)),,venv) ## measure a scheduler with 10 to 10,000 simulated workers against its targets, next to Dask's (Linux); SIZES and ROWS select
	$(GO) build -o $(BIN)/ ./cmd/scalebench
	$(BIN)/scalebench $(call option,sizes,$(SIZES)) $(call option,rows,$(ROWS)) $(call option,task-time,$(TASK_TIME)) $(call option,timeout,$(TIMEOUT)) \
	  $(if $(filter none,$(DASK_SIZES)),,-python $(VENV_PYTHON) $(call option,dask-sizes,$(DASK_SIZES))) $(or $(SCHEDULERS),$(COMMAND))

# $(call option,NAME,VALUE) is a flag, unless the value is empty.
option = $(if $(2),-$(1) '$(2)')

compare: build venv ## compare Go tasks on gdask with Python tasks on Dask (see core/docs/reference/performance.md)
	$(VENV)/bin/python sdk/python/tests/bench/compare.py $(COMMAND)

compare-client: build venv ## compare short calls through gdask.Client and through Dask's client; RAY=PYTHON adds Ray
	$(VENV)/bin/python sdk/python/tests/bench/client.py $(COMMAND) $(addprefix --ray=,$(RAY))

compare-python: build venv ## compare Dask programs on Dask and on the python worker class (about half an hour)
	$(VENV)/bin/python sdk/python/tests/bench/workers.py $(COMMAND)

compare-workloads: build venv ## compare large DataFrame and array jobs on Dask, gdask and one thread (Linux); WORKLOADS selects
	GDASK_BIN=$(COMMAND) $(VENV)/bin/python sdk/python/tests/bench/workloads.py $(WORKLOADS)

compare-values: build venv ## compare the cost of shared values and of a short script on Dask and gdask (Linux); ROWS selects
	$(VENV)/bin/python sdk/python/tests/bench/values.py $(COMMAND) $(ROWS)

compare-stopping: build venv ## measure how long an interrupt takes to free a thread, and check that it hits no other task
	GDASK_BIN=$(COMMAND) PYTHONPATH=sdk/python $(VENV)/bin/python sdk/python/tests/bench/stopping.py

compare-classes: build plugins venv ## compare short Python tasks under custom worker classes and the python class
	$(VENV)/bin/python sdk/python/tests/bench/classes.py $(COMMAND)

compare-layers: build venv ## check the CPU time that combined worker classes cost per task against its targets
	$(GO) build -ldflags '$(LDFLAGS)' -o $(BIN)/layerbench ./sdk/worker/testdata/layerbench
	$(VENV)/bin/python sdk/python/tests/bench/layers.py $(COMMAND) $(call absolute,$(BIN))/layerbench

# Builds the commit RELEASED in $(RELEASES)/$$commit.
build-released = commit=$$(git rev-parse --short=8 '$(RELEASED)'); \
  .tools/extract-commit.sh $$commit $(RELEASES)/$$commit; \
  $(GO) -C $(RELEASES)/$$commit build -buildvcs=false -ldflags "-X main.version=$$commit" -o bin/ ./cmd/gdask

compare-release compare-environments: RELEASED ?= $(LATEST_RELEASE)
compare-release: build ## compare task rate, latency, startup and idle memory with the latest release, or with the commit RELEASED
	$(build-released); \
	python3 sdk/python/tests/bench/release.py $(call absolute,$(RELEASES))/$$commit/bin/gdask $(COMMAND) $(if $(ROUNDS),--rounds=$(ROUNDS))

compare-environments: build $(SENT)/.ready ## check the bytes and time that send="environment" costs against their targets (Linux)
	$(build-released); \
	$(SENT)/bin/python sdk/python/tests/bench/environments.py "$$CHECKOUT" $(call absolute,$(RELEASES))/$$commit $(if $(ROUNDS),--rounds=$(ROUNDS))

$(SENT)/.ready: sdk/python/requirements.txt
	python3 -m venv $(SENT)
	$(SENT)/bin/python -m pip install --quiet --disable-pip-version-check -c $< dask distributed grpcio pandas pyarrow scikit-learn ipython
	touch $@

compare-schedulers: build venv ## compare the two schedulers, with Dask workers on both sides
	$(VENV)/bin/python sdk/python/tests/bench/schedulers.py $(COMMAND)

chaos: build ## run random graphs for CHAOSTIME (default 60s) while killing the scheduler, and killing, freezing, starving and disconnecting workers
	$(BIN)/gdask chaos --duration $(CHAOSTIME) $(if $(SEED),--seed $(SEED))

# The scenarios mostly wait, so they all run at once.
network-test: build plugins venv ## test clusters on separate hosts through vanished hosts, cut links and pauses (Linux, as root); RUN selects tests
	@$(call network-tests,-parallel 32 -run '$(RUN)' -skip '^Test(Target|Compare)$(call except-gate,|$(GATE_NETWORK))')

network-test-quick: build plugins venv ## run the gate's part of network-test
	@$(call network-tests,-parallel 32 -run '$(GATE_NETWORK)')

network-bench: build plugins venv ## measure recovery from network faults against its targets, next to Dask (Linux, as root)
	@$(call network-tests,-parallel 1 -v -run '^TestTarget_$(RUN)')

compare-network: build venv ## compare data jobs on separate hosts with Dask, and count the copies in broadcasts (Linux, as root); RUN=DataJobs or Copies selects
	@export GDASK_TEST_HOSTS=$(HOSTS) GDASK_TEST_COPY_HOSTS=$(COPY_HOSTS) \
	  GDASK_TEST_ARGUMENTS='$(JOBS) $(addprefix --rounds=,$(ROUNDS)) $(addprefix --scale=,$(SCALE))'; \
	$(call network-tests,-parallel 1 -v -run '^TestCompare_$(RUN)')

network-tests = if unshare --net --mount --pid --fork ip link add test type bridge; then \
	  GDASK_BIN=$(COMMAND) GDASK_PYTHON=$(VENV_PYTHON) GDASK_TEST_SOURCE="$$CHECKOUT" \
	    $(GO) test -tags network -vet=off -count=1 -timeout 30m $(1) ./core/networktest; \
	else \
	  echo "$(if $(CI),failed,skipped): $@ needs Linux, root, iproute2 and util-linux"; test -z "$(CI)"; \
	fi

fuzz: ## fuzz every target for FUZZTIME (default 10s)
	@grep -rl --exclude-dir=bin --include='*_test.go' '^func Fuzz' . | xargs -n1 dirname | sort -u | while read -r d; do \
	  grep -ho '^func Fuzz[A-Za-z0-9_]*' $$d/*_test.go | sed 's/func //' | while read -r f; do \
	    echo "== $$d $$f"; $(GO) test -run '^$$' -fuzz "^$$f$$" -fuzztime $(FUZZTIME) $$d </dev/null || exit 1; \
	  done || exit 1; done

venv: $(VENV)/.ready ## create the Python environment for tests

# make test installs only the packages that it needs.
$(VENV)/.unit-ready: sdk/python/requirements.txt
	python3 -m venv $(VENV)
	$(VENV)/bin/python -m pip install --quiet --disable-pip-version-check --no-compile -c $< distributed grpcio hatchling numpy pandas pathspec pyarrow pytest
	.tools/compile-python.sh $(VENV)/bin/python
	touch $@

$(VENV)/.ready: sdk/python/requirements.txt | $(VENV)/.unit-ready
	$(VENV)/bin/python -m pip install --quiet --disable-pip-version-check --no-compile -r sdk/python/requirements.txt
	.tools/compile-python.sh $(VENV)/bin/python
	touch $@

golden: venv ## regenerate the wire protocol's golden vectors with distributed, and check that it can read what Go writes
	$(VENV)/bin/python sdk/python/tests/golden/make_golden.py
	@rm -rf $(BIN)/golden && mkdir -p $(BIN)/golden
	GDASK_GOLDEN_OUT=$(call absolute,$(BIN))/golden $(GO) test -count=1 -run Golden ./sdk/wire
	$(VENV)/bin/python sdk/python/tests/golden/make_golden.py --check $(BIN)/golden
	@git diff --exit-code --stat -- sdk/wire/testdata/golden || { echo "the golden vectors changed; review the difference and commit it"; exit 1; }

interop: build plugins venv golden ## test against unmodified Dask workers and clients, and test Python program hosts
	GDASK_PYTHON=$(VENV_PYTHON) $(GO_TEST) -tags python -timeout 15m ./sdk/python/... ./sdk/proto ./examples/python-digits ./examples/worker-python ./examples/worker-cache/...
	GDASK_PYTHON=$(VENV_PYTHON) $(GO_TEST) -timeout 15m ./cmd/gdask -run '^TestWorkerClass_(Every|IsNever)|^TestAdmission_Every|^TestLaunchers_(Apply|Start)|^TestReload_Twenty'
	$(INTEROP_TEST) sdk/python/tests/interop $(call except-gate,$(GATE_INTEROP:%=--ignore=%))

interop-quick: build plugins venv ## run the gate's part of interop
	$(INTEROP_TEST) $(GATE_INTEROP)

INTEROP_TEST = GDASK_BIN=$(COMMAND) GDASK_PYTHON=$(VENV_PYTHON) timeout 4500 $(PYTEST) --durations=25

# The tests of guarantees, edits and commands.
FEATURES_PACKAGE := $(patsubst %,sdk/python/tests/wheel/test_%.py,lives lost_connections restarted_schedulers coordination_crashes handover mismatches)
FEATURES_INTEROP := $(patsubst %,sdk/python/tests/interop/test_%.py,notebook_edits sent_code sent_settings stopping command_tasks scoped_requests)

without-speedups: export DASK_GDASK__SPEEDUPS := false
without-speedups: build plugins package-test-wheel venv ## check that the Python client's features work with its speedups off
	SHARED=$(call absolute,$(VENV)) $(call package-test,python3,requirements.txt,$(FEATURES_PACKAGE))
	$(INTEROP_TEST) $(FEATURES_INTEROP)

dask-tests: build $(DASKTESTS)/.ready ## run distributed's own tests with Dask's client and with gdask.Client; SUITES selects scheduler, client or workers
	$(call dask-tests,check)

dask-tests-quick: build $(DASKTESTS)/.ready ## run one in six of those tests
	$(call dask-tests,check --quick)

dask-tests-table: build $(DASKTESTS)/.ready ## run those tests and update sdk/python/tests/upstream/results*.txt
	$(call dask-tests,update)

dask-tests-select: build $(DASKTESTS)/.ready ## determine which of those tests apply, by rerunning failures on Dask's scheduler
	$(call dask-tests,select)

dask-tests-reachable: build
	@if test -e $(DASKTESTS)/.ready || git -c http.lowSpeedLimit=1 -c http.lowSpeedTime=20 ls-remote -q "$(DASK_REPOSITORY)" HEAD >/dev/null 2>&1; then \
	  status=0; \
	  $(MAKE) --old-file=build dask-tests SUITES=client || status=1; \
	  $(MAKE) --old-file=build dask-tests-quick SUITES='scheduler workers' || status=1; \
	  exit $$status; \
	else echo "skipped: distributed's tests, because $(DASK_REPOSITORY) is unreachable; set DASK_REPOSITORY to a local clone"; fi

dask-tests = status=0; for suite in $(SUITES); do \
	  PYTHONPATH=sdk/python/tests $(DASKTESTS)/venv/bin/python -m upstream.run $(1) --suite $$suite \
	    --gdask $(COMMAND) --checkout $(call absolute,$(DASKTESTS))/distributed || status=1; \
	done; exit $$status

$(DASKTESTS)/.ready: sdk/python/tests/upstream/requirements.txt
	rm -rf $(DASKTESTS)
	python3 -m venv $(DASKTESTS)/venv
	$(DASKTESTS)/venv/bin/python -m pip install --quiet --disable-pip-version-check --no-compile -r $<
	git -c advice.detachedHead=false clone --quiet --depth 1 --branch $$(sed -n 's/^distributed==//p' $<) "$(DASK_REPOSITORY)" $(DASKTESTS)/distributed
	cp $(DASKTESTS)/venv/lib/python3*/site-packages/distributed/_version.py $(DASKTESTS)/distributed/distributed
	touch $@

$(OLDEST)/.ready: sdk/python/requirements-oldest.txt
	python3 -m venv $(OLDEST)
	$(OLDEST)/bin/python -m pip install --quiet --disable-pip-version-check --no-compile --only-binary :all: -r sdk/python/requirements-oldest.txt
	.tools/compile-python.sh $(OLDEST)/bin/python
	touch $@

interop-oldest: build $(OLDEST)/.ready ## run the most version-sensitive tests with the oldest supported distributed release
	$(OLDEST)/bin/python sdk/python/tests/wire/wire_check.py $(COMMAND)
	GDASK_BIN=$(COMMAND) GDASK_PYTHON=$(call absolute,$(OLDEST))/bin/python timeout 900 $(OLDEST)/bin/python -m pytest -q $(addprefix sdk/python/tests/interop/test_,$(addsuffix .py,interop versions annotations coordination data recreate task_shuffles)) \
	  --deselect sdk/python/tests/interop/test_interop.py::test_clean_close # workers of that release may log an error on exit

ifneq ($(OLDEST_PYTHON),)
	GDASK_PYTHON=$(OLDEST_PYTHON) $(GO) test -tags python -timeout 5m -run 'Conformance|ValuesArrive|ValuesGo|Errors|Failures|Thread' ./sdk/python/gdask_program
else
	@echo "skipped: the tests of program hosts, because OLDEST_PYTHON is not set"
endif

newest-go: ## test the code that depends on Go runtime internals with the release NEWEST_GO
	@if GOTOOLCHAIN=$(NEWEST_GO) $(GO) version; then GOTOOLCHAIN=$(NEWEST_GO) $(GO) test ./sdk/helper/sharedmemory; \
	else echo "skipped: $(NEWEST_GO) cannot be downloaded"; fi

wire-check: build venv ## compare the operations of the installed distributed release with the ones gdask serves
	$(VENV)/bin/python sdk/python/tests/wire/wire_check.py $(COMMAND)

wire-diff: venv ## show the protocol changes between the installed distributed release and TO, such as TO=2027.1.0
	@test -n "$(TO)" || { echo "missing release: make wire-diff TO=2027.1.0"; exit 1; }
	@test -x $(BIN)/distributed-$(TO)/bin/dask || { python3 -m venv $(BIN)/distributed-$(TO) && $(BIN)/distributed-$(TO)/bin/python -m pip install --quiet --disable-pip-version-check distributed==$(TO); }
	@$(VENV)/bin/python sdk/python/tests/wire/wire_check.py --diff $(call absolute,$(BIN))/distributed-$(TO)/bin/python

fingerprints: venv ## regenerate the fingerprints of the tested Dask releases, and print what each release changed
	PYTHONPATH=sdk/python $(VENV)/bin/python sdk/python/tests/unit/fingerprinting.py $(call absolute,$(DASKRELEASES))

UPGRADE_TESTS := wire-check lint-python test-python package-test-default interop without-speedups ecosystem

# The release gets its own environments, so that a failure leaves the usual ones as they were.
# The recipe avoids $(MAKE), which a dry run would execute.
dask-upgrade: ## test the Dask release RELEASE, and raise the bound, pins and fingerprints to it if UPGRADE_TESTS pass
	python3 .tools/dask_upgrade.py '$(RELEASE)' '$(UPGRADE_TESTS)' \
	  make --no-print-directory VENV=$(BIN)/dask-upgrade/venv ECOSYSTEM=$(BIN)/dask-upgrade/ecosystem

tools: $(TOOLS)/golangci-lint ## build the pinned tools (takes minutes the first time)

$(TOOLS)/golangci-lint $(TOOLS)/msgp &: .tools/go.mod .tools/go.sum
	@mkdir -p $(TOOLS)
	cd .tools && $(GO) build -o $(call absolute,$(TOOLS))/ tool
	@touch $(TOOLS)/golangci-lint $(TOOLS)/msgp

# The manual's examples run go mod tidy offline. It also reads the tests of dependencies, which only tidy itself downloads.
download: venv tools $(UI)/node_modules/.package-lock.json ## download all that the tests need, including the released commits' modules
	for m in . $(MODULES) examples/worker-sql; do $(GO) -C $$m mod download; done
	-$(GO) mod tidy -diff
	$(WORKSPACE) $(GO) list -deps -test ./... $(addprefix ./,$(addsuffix /...,$(MODULES) examples/worker-sql)) >/dev/null
	for commit in $$(cat core/compatibility/testdata/released.txt); do \
	  .tools/extract-commit.sh $$commit $(RELEASES)/$$commit; $(GO) -C $(RELEASES)/$$commit mod download; done

ci: ## run the gate, which every change must pass, and print the time of each step
	@$(MAKE) --no-print-directory --file .ci/steps.mk gate

ci-full: ## run all tests that the gate leaves out
	@$(MAKE) --no-print-directory --file .ci/steps.mk full

release-check: ## run what a release must pass in addition: other Python, Dask and Go versions, and other platforms
	@$(MAKE) --no-print-directory --file .ci/steps.mk release-check

# The names are literal, so that directories given on the command line are kept.
clean: ## remove build output and environments from the checkout
	rm -rf bin dist .venv .venv-oldest .venv-ecosystem .venv-jupyterlab .venv-sent $(UI)/node_modules
