# Targets are documented by the text behind "##"; `make` alone prints them.
SHELL       := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help

GO      ?= go
BIN     := $(CURDIR)/bin
TOOLS   := $(BIN)/tools
VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo devel)
LDFLAGS := -X main.version=$(VERSION)
FUZZTIME ?= 10s
EVENTS  ?= 10000000
CHAOSTIME ?= 60s
VENV    ?= $(CURDIR)/.venv
DASKTESTS := $(CURDIR)/.dask-tests
DASK_REPOSITORY ?= https://github.com/dask/distributed
OLDEST  ?= $(CURDIR)/.venv-oldest
# A Python of the release that gdaskprogram.OldestPython names, with NumPy and pandas; "" leaves its tests out.
OLDEST_PYTHON ?=
# Pythons that the package is tested with besides python3, and the tests that they run.
PACKAGE_OLDEST_PYTHON ?=
PACKAGE_NEWEST_PYTHON ?=
PACKAGE_TESTS ?= test_package.py test_daskpage.py
WHEELS  ?= dist
NEWEST_GO ?= go1.27.3
PKGS    := ./...
UI      := core/scheduler/dashboard/ui
# Tests of these packages wait for much of their time. They begin first, so that others run beside them.
SLOWEST := ./sdk/gdask ./cmd/gdask ./core/cluster
MODULES := examples/worker-minimal examples/comm-quic
# Without cgo a program needs no C library: one file runs on any Linux, starts
# sooner and is 1 MiB smaller in memory. On darwin the system's figures need cgo.
STATIC  := $(if $(filter linux,$(shell $(GO) env GOOS)),CGO_ENABLED=0)

# The example plugins are modules of their own. In a workspace with gdask they share its compiled packages.
WORKSPACE := GOWORK=$(CURDIR)/.tools/examples.work

.PHONY: always help build plugins demo tour test race compatible compatible-lists simulate conformance lint lint-python vet format-check fmt generate generate-check tidy-check cross bench compare compare-client compare-python compare-schedulers chaos fuzz golden interop interop-oldest newest-go wire-check wire-diff manual pages dashboard dashboard-check dashboard-test screenshots dist wheel package-test dask-tests dask-tests-quick dask-tests-table dask-tests-select tools venv clean ci ci-tests

help: ## print the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / {printf "  %-15s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

build: ## build the gdask command and the examples into bin/
	@mkdir -p $(BIN)
	$(STATIC) $(GO) build -ldflags '$(LDFLAGS)' -o $(BIN)/ ./cmd/gdask ./examples/taxi ./examples/localcluster ./examples/quickstart ./examples/coordinate ./examples/python-digits ./examples/slow-job

plugins: $(BIN)/plugins/gdask-plugin-worker-mycustom $(BIN)/plugins/gdask-plugin-comm-quic ## build the example plugins into bin/plugins/, where bin/gdask finds them

$(BIN)/plugins/gdask-plugin-worker-mycustom: example = worker-minimal
$(BIN)/plugins/gdask-plugin-comm-quic: example = comm-quic
$(BIN)/plugins/%: always
	@mkdir -p $(BIN)/plugins
	$(WORKSPACE) $(STATIC) $(GO) build -o $@ ./examples/$(example)

always:

demo: ## run a job in a plain loop and on workers of a plugin class, and compare
	@GO="$(GO)" .tools/demo.sh

tour: build ## show and check what clusters on one machine can do, in a program and with commands
	$(BIN)/localcluster
	GDASK_BIN=$(BIN)/gdask examples/localcluster/commands.sh

test: ## test each package, without what takes long (no network, no Python, no root)
	$(GO) test -short -timeout 30m $(PKGS)

race: ## run all tests, also those that take long, with the race detector, and those that its own memory disturbs
	CGO_ENABLED=1 $(GO) test -race -timeout 20m $(SLOWEST) $(PKGS)
	$(GO) test -run 'TestReadingLargeValues|TestAMovingValueCountsOnce|TestResultsMayTakeMore' ./core/cluster ./core/docs ./sdk/helper/sharedmemory

compatible: venv ## fail when something that users rely on is gone or means something else than in the last released commit
	GDASK_PYTHON=$(VENV)/bin/python $(GO) test -tags compatible -timeout 20m ./core/compatibility

compatible-lists: venv ## record the commit RELEASED as a release that make compatible checks against
	@test -n "$(RELEASED)" || { echo "missing commit: make compatible-lists RELEASED=1a2b3c4d"; exit 1; }
	cd core/compatibility/testdata && mkdir -p $(RELEASED) && touch $(RELEASED)/exceptions.txt && { grep -qx $(RELEASED) released.txt || echo $(RELEASED) >>released.txt; }
	GDASK_PYTHON=$(VENV)/bin/python $(GO) test -tags compatible -count=1 -timeout 20m -run '^TestReleased' ./core/compatibility -released $(RELEASED)

manual: build venv ## type what README.md and core/docs say, in empty folders, and compare what is printed
	GDASK_BIN=$(BIN)/gdask GDASK_PYTHON=$(VENV)/bin/python $(GO) test -tags manual -count=1 -timeout 20m ./core/docs

pages: ## write the pages of core/docs anew that are made from the program: keys, commands, features
	$(GO) test ./cmd/gdask -count=1 -run TestGeneratedPages -write-pages

$(UI)/node_modules/.package-lock.json: $(UI)/package-lock.json
	cd $(UI) && npm ci --ignore-scripts --loglevel=error

dashboard: $(UI)/node_modules/.package-lock.json ## build the dashboard's script and styles, which Go embeds, from the TypeScript in core/scheduler/dashboard/ui (needs npm)
	$(GO) test ./core/scheduler/dashboard -count=1 -run TestTheScriptHasTheTypesOfTheJSON -write-types
	cd $(UI) && npm run --silent build

dashboard-check: dashboard ## lint the TypeScript, check its types, and fail when what is built from it is not committed
	cd $(UI) && npm run --silent lint
	@git diff --exit-code --stat -- $(UI)/src/types.ts core/scheduler/dashboard/web/assets || { echo "the dashboard's assets are stale: commit what make dashboard wrote"; exit 1; }

dashboard-test: build $(UI)/node_modules/.package-lock.json ## test the pages of a working cluster in Chromium, or in the browser that CHROMIUM names
	$(STATIC) $(GO) build -o $(BIN)/dashboard-test/gdask-plugin-worker-retry ./examples/worker-retry
	cd $(UI) && npm run --silent build && GDASK_BIN=$(BIN)/gdask timeout 600 node --enable-source-maps --test --test-reporter=spec node_modules/.tests/*.test.mjs

screenshots: dashboard ## take the pictures of the manual anew
	$(MAKE) build
	cd $(UI) && GDASK_BIN=$(BIN)/gdask node node_modules/.tests/screenshots.mjs $(CURDIR)/core/docs/pictures

dist: ## write archives for Linux and macOS with all that an installation needs into dist/
	VERSION='$(VERSION)' .tools/dist.sh

wheel: ## write wheels of the Python package for Linux, or for PLATFORMS such as "linux/arm64 darwin/arm64", into dist/
	for platform in $(or $(PLATFORMS),linux/amd64 linux/arm64); do \
	  GDASK_VERSION='$(VERSION)' GOOS=$${platform%/*} GOARCH=$${platform#*/} \
	    python3 -m pip wheel --quiet --disable-pip-version-check --no-deps --wheel-dir $(WHEELS) ./sdk/python; done
	@ls -l $(WHEELS)/*.whl

package-test: venv ## install the wheel into new environments, outside of the source tree, and test the package there
	rm -rf $(BIN)/wheel
	$(MAKE) wheel WHEELS=$(BIN)/wheel PLATFORMS=$$($(GO) env GOHOSTOS)/$$($(GO) env GOHOSTARCH)
	SHARED=$(VENV) $(call package-test,python3,requirements.txt,.)
	$(if $(PACKAGE_OLDEST_PYTHON),$(call package-test,$(PACKAGE_OLDEST_PYTHON),requirements-oldest.txt,$(PACKAGE_TESTS)),@echo "the oldest Python is not tested, since PACKAGE_OLDEST_PYTHON names none")
	$(if $(PACKAGE_NEWEST_PYTHON),$(call package-test,$(PACKAGE_NEWEST_PYTHON),requirements.txt,$(PACKAGE_TESTS)),@echo "the newest Python is not tested, since PACKAGE_NEWEST_PYTHON names none")

package-test = GDASK_TESTED_RELEASE='$(VERSION)' .tools/package-test.sh $(1) $(BIN)/wheel/*.whl sdk/python/$(2) $(3)

simulate: ## simulate clusters under faults for EVENTS events (default 10 million), on the seeds of the day
	$(GO) test -count=1 -timeout 60m -run 'TestClustersSettleCorrectlyUnderFaults' -v ./core/scheduler/state/simulate -events=$(EVENTS) -first=$$(date +%Y%m%d0000)

conformance: build plugins ## run the conformance suites on the example plugins, builtin ones and transports
	$(BIN)/gdask plugin test mycustom
	$(BIN)/gdask plugin test threadpool
	$(BIN)/gdask plugin test quic
	$(BIN)/gdask plugin test comm/tcp
	for m in $(MODULES); do (cd $$m && $(GO) vet ./... && $(GO) test ./...); done

lint: $(TOOLS)/golangci-lint ## run golangci-lint with the rules of .golangci.yml, and gdask-vet
	$(TOOLS)/golangci-lint run --timeout 10m $(PKGS)
	$(GO) run ./cmd/gdask-vet $(PKGS)

lint-python: venv ## lint all Python files, and check the types of the package, with the rules of sdk/python/pyproject.toml
	cd sdk/python && $(VENV)/bin/ruff check --quiet --output-format concise --config pyproject.toml ../.. ../../examples/worker-python/gdask-plugin-worker-warm
	cd sdk/python && $(VENV)/bin/mypy --no-error-summary

vet: format-check ## check formatting and run go vet
	$(GO) vet $(PKGS)

format-check: ## fail when a Go file is not formatted
	@out=$$(gofmt -l $$(git ls-files '*.go')); test -z "$$out" || { echo "not formatted, run make fmt:"; echo "$$out"; exit 1; }

fmt: ## format all Go files
	gofmt -w $$(git ls-files '*.go')

generate: $(TOOLS)/msgp ## regenerate message codecs and plugin contracts (needs protoc)
	PATH=$(TOOLS):$$PATH $(GO) generate $(PKGS)

generate-check: generate ## fail when generated files differ from what generate makes
	@git diff --exit-code -I 'protoc  *v' -- '*_gen.go' '*.pb.go' || { echo "generated code is stale: commit what make generate wrote"; exit 1; }
	@new=$$(git ls-files --others --exclude-standard -- '*_gen.go' '*.pb.go'); test -z "$$new" || { echo "generated code is not committed: $$new"; exit 1; }

tidy-check: ## fail when go.mod or go.sum are not tidy
	$(GO) mod tidy -diff
	for m in $(MODULES); do (cd $$m && $(GO) mod tidy -diff); done

cross: ## check that other systems compile: macOS with its tests, Windows without
	CGO_ENABLED=0 GOOS=darwin GOARCH=arm64 $(GO) vet -trimpath $(PKGS) # dist needs the same packages
	CGO_ENABLED=0 GOOS=windows GOARCH=amd64 $(GO) build $(PKGS)

bench: build plugins ## run the benchmarks, then gdask bench for processes and threads
	$(GO) test -run '^$$' -bench . -benchmem -benchtime 0.5s ./sdk/wire ./core/scheduler/state
	$(BIN)/gdask bench --processes --reference --worker-class mycustom
	$(BIN)/gdask bench --threads --reference

compare: build venv ## measure gdask and Dask in turn, which gives the first table of core/docs/performance.md
	$(VENV)/bin/python sdk/python/tests/bench/compare.py $(BIN)/gdask

compare-client: build venv ## run many short calls of the Python package and of Dask in turn, and print how many times as fast they are
	$(VENV)/bin/python sdk/python/tests/bench/client.py $(BIN)/gdask

compare-python: build venv ## run Dask's programs on Dask and on workers of the class python in turn (half an hour), and print the ratios
	$(VENV)/bin/python sdk/python/tests/bench/workers.py $(BIN)/gdask

compare-schedulers: build venv ## run Dask's programs under both schedulers, on Dask's workers, and print gdask's figures divided by Dask's
	$(VENV)/bin/python sdk/python/tests/bench/schedulers.py $(BIN)/gdask

chaos: build ## run random graphs for CHAOSTIME (default 60s) on workers that are killed, frozen, starved, cut off
	$(BIN)/gdask chaos --duration $(CHAOSTIME)

fuzz: ## fuzz every target for FUZZTIME (default 10s)
	@grep -rl --exclude-dir=bin --include='*_test.go' '^func Fuzz' . | xargs -n1 dirname | sort -u | while read -r d; do \
	  grep -ho '^func Fuzz[A-Za-z0-9_]*' $$d/*_test.go | sed 's/func //' | while read -r f; do \
	    echo "== $$d $$f"; $(GO) test -run '^$$' -fuzz "^$$f$$" -fuzztime $(FUZZTIME) $$d </dev/null || exit 1; \
	  done || exit 1; done

venv: $(VENV)/.ready ## make the Python environment that interop uses

$(VENV)/.ready: sdk/python/requirements.txt
	python3 -m venv $(VENV)
	$(VENV)/bin/pip install --quiet --disable-pip-version-check --no-compile -r sdk/python/requirements.txt
	.tools/compile-python.sh $(VENV)/bin/python
	touch $@

golden: venv ## make the golden vectors of the wire anew with distributed, which also reads what Go writes
	$(VENV)/bin/python sdk/python/tests/golden/make_golden.py
	@rm -rf $(BIN)/golden && mkdir -p $(BIN)/golden
	GDASK_GOLDEN_OUT=$(BIN)/golden $(GO) test -count=1 -run Golden ./sdk/wire
	$(VENV)/bin/python sdk/python/tests/golden/make_golden.py --check $(BIN)/golden
	@git diff --exit-code --stat -- sdk/wire/testdata/golden || { echo "distributed writes other bytes than the golden vectors: look, then commit"; exit 1; }

interop: build venv golden ## run the suite against unmodified Python workers and clients, and programs in Python
	GDASK_PYTHON=$(VENV)/bin/python $(GO) test -tags python -timeout 5m ./sdk/python/... ./sdk/proto ./examples/python-digits ./examples/worker-python
	GDASK_BIN=$(BIN)/gdask GDASK_PYTHON=$(VENV)/bin/python timeout 1200 $(VENV)/bin/python -m pytest -q sdk/python/tests/unit sdk/python/tests/interop

dask-tests: build $(DASKTESTS)/.ready ## run distributed's own tests, from DASK_REPOSITORY, and compare with sdk/python/tests/upstream/results.txt; WORKERS=1 tests the class python
	$(call dask-tests,check)

dask-tests-quick: build $(DASKTESTS)/.ready ## run every sixth of them
	$(call dask-tests,check --quick)

dask-tests-table: build $(DASKTESTS)/.ready ## run them and write results.txt anew
	$(call dask-tests,update)

dask-tests-select: build $(DASKTESTS)/.ready ## find out which of its tests apply, with Dask's own scheduler for those that fail
	$(call dask-tests,select)

dask-tests = PYTHONPATH=sdk/python/tests $(DASKTESTS)/venv/bin/python -m upstream.run $(1) $(if $(WORKERS),--workers) --gdask $(BIN)/gdask --checkout $(DASKTESTS)/distributed

$(DASKTESTS)/.ready: sdk/python/tests/upstream/requirements.txt
	rm -rf $(DASKTESTS)
	python3 -m venv $(DASKTESTS)/venv
	$(DASKTESTS)/venv/bin/pip install --quiet --disable-pip-version-check --no-compile -r $<
	git -c advice.detachedHead=false clone --quiet --depth 1 --branch $$(sed -n 's/^distributed==//p' $<) $(DASK_REPOSITORY) $(DASKTESTS)/distributed
	cp $(DASKTESTS)/venv/lib/python3*/site-packages/distributed/_version.py $(DASKTESTS)/distributed/distributed
	touch $@

$(OLDEST)/.ready: sdk/python/requirements-oldest.txt
	python3 -m venv $(OLDEST)
	$(OLDEST)/bin/pip install --quiet --disable-pip-version-check --no-compile --only-binary :all: -r sdk/python/requirements-oldest.txt
	.tools/compile-python.sh $(OLDEST)/bin/python
	touch $@

interop-oldest: build $(OLDEST)/.ready ## run what differs most between releases with the oldest supported release of distributed
	$(OLDEST)/bin/python sdk/python/tests/wire/wire_check.py $(BIN)/gdask
	GDASK_BIN=$(BIN)/gdask GDASK_PYTHON=$(OLDEST)/bin/python timeout 400 $(OLDEST)/bin/python -m pytest -q $(addprefix sdk/python/tests/interop/test_,$(addsuffix .py,interop versions annotations coordination data recreate task_shuffles)) \
	  --deselect sdk/python/tests/interop/test_interop.py::test_clean_close # workers of that release may log an error when they end

ifneq ($(OLDEST_PYTHON),)
	GDASK_PYTHON=$(OLDEST_PYTHON) $(GO) test -tags python -timeout 5m -run 'Conformance|ValuesArrive|ValuesGo|Errors|Failures|Thread' ./sdk/python/gdask_program
endif

newest-go: ## test what rests on Go's runtime, and not on its promises, with the release NEWEST_GO
	@if GOTOOLCHAIN=$(NEWEST_GO) $(GO) version; then GOTOOLCHAIN=$(NEWEST_GO) $(GO) test ./sdk/helper/sharedmemory; \
	else echo "nothing is tested with $(NEWEST_GO), since it cannot be downloaded"; fi

wire-check: build venv ## compare the operations of the installed release of distributed with those that gdask serves
	$(VENV)/bin/python sdk/python/tests/wire/wire_check.py $(BIN)/gdask

wire-diff: venv ## print what release TO of distributed has changed on the wire since the installed one, such as TO=2027.1.0
	@test -n "$(TO)" || { echo "give a release: make wire-diff TO=2027.1.0"; exit 1; }
	@test -x $(BIN)/distributed-$(TO)/bin/dask || { python3 -m venv $(BIN)/distributed-$(TO) && $(BIN)/distributed-$(TO)/bin/pip install --quiet --disable-pip-version-check distributed==$(TO); }
	@$(VENV)/bin/python sdk/python/tests/wire/wire_check.py --diff $(BIN)/distributed-$(TO)/bin/python

tools: $(TOOLS)/golangci-lint ## build the pinned tools (minutes, once)

$(TOOLS)/golangci-lint $(TOOLS)/msgp &: .tools/go.mod .tools/go.sum
	@mkdir -p $(TOOLS)
	cd .tools && $(GO) build -o $(TOOLS)/ tool
	@touch $(TOOLS)/golangci-lint $(TOOLS)/msgp

# All steps but race share the packages that are compiled without cgo. lint runs the checks of go vet, too.
ci: export CGO_ENABLED := $(if $(STATIC),0,$(shell $(GO) env CGO_ENABLED))
ci: ## everything a change must pass
	$(MAKE) format-check
	$(MAKE) lint lint-python
	$(MAKE) generate-check dashboard-check tidy-check
	$(MAKE) build
	nice -n 19 $(MAKE) $(OLDEST)/.ready cross >$(BIN)/cross.log 2>&1 & $(MAKE) ci-tests; tests=$$?; wait $$! || { cat $(BIN)/cross.log; exit 1; }; exit $$tests

# Tests wait for much of their time, in which cross, and the environment of interop-oldest, get the cores.
ci-tests:
	$(MAKE) race
	$(MAKE) newest-go
	$(MAKE) compatible
	$(MAKE) conformance
	$(MAKE) demo
	$(MAKE) tour
	$(MAKE) chaos CHAOSTIME=15s
	$(MAKE) --jobs=2 --output-sync interop package-test dashboard-test # which wait for most of their time
	$(MAKE) manual
	$(MAKE) dist PLATFORMS=darwin/arm64 # and that of this machine
	$(MAKE) wire-check
	$(MAKE) interop-oldest
	@if test -e $(DASKTESTS)/.ready || git -c http.lowSpeedLimit=1 -c http.lowSpeedTime=20 ls-remote -q $(DASK_REPOSITORY) HEAD >/dev/null 2>&1; \
	then $(MAKE) dask-tests-quick && $(MAKE) dask-tests-quick WORKERS=1; else echo "ci runs without dask-tests-quick, since $(DASK_REPOSITORY) cannot be reached"; fi

clean: ## remove what the other targets made
	rm -rf $(BIN) $(VENV) $(OLDEST) $(UI)/node_modules dist
	$(GO) clean -testcache
