##@ Go tests

FUZZTIME ?= 10s
EVENTS  ?= 1000000
TIME    ?= 10m
CHAOSTIME ?= 60s

# These packages' tests take longest and mostly wait, so they start first.
SLOWEST := ./cmd/gdask ./sdk/gdask ./core/cluster
# The race detector has nothing to find in pure state machines, parsers and static checks, and makes them ten times slower.
SEQUENTIAL := ./core/scheduler/state/... ./core/scheduler/coord ./sdk/worker/state ./core/cluster/pool ./core/cluster/adaptive \
  ./core/scheduler/batch ./core/scheduler/diagnosis ./core/scheduler/session ./core/scheduler/uploads ./core/scheduler/journal/record \
  ./core/scheduler/message ./core/scheduler/options ./core/scheduler/statefile ./core/config ./plugins/configjson ./plugins/lockfile \
  ./cmd/gdask/batches/define ./cmd/gdask/pages ./cmd/gdask/skeleton ./sdk/internal/configstruct ./sdk/status \
  $(addprefix ./sdk/helper/,dump field heap keytable pickle placeholder ring textutil units/...) \
  ./core/tests ./core/tests/compatibility ./cmd/gdask-vet/...
# These packages test concurrent code within one process.
IN_PROCESS := ./core/scheduler ./core/scheduler/loop ./core/scheduler/journal ./sdk/internal/client ./sdk/worker/internal/engine ./sdk/wire
# These packages test through child processes, which are the test binary again. The race detector would instrument all of them.
COMMANDS := ./cmd/gdask $(addprefix ./cmd/gdask/,bench chaos install) ./core/cluster/settings ./core/tests/doctest ./sdk/conformance/...
SIMULATION := ./core/scheduler/simulation
# make test leaves out the examples, the simulation and the tools for developers, each of which links most of gdask.
AUXILIARY := ./examples/... ./cmd/gdask-vet/... ./cmd/scalebench ./cmd/gdask/bench ./cmd/gdask/chaos ./sdk/conformance/... $(SIMULATION)
# $(call packages,PATTERNS) and $(call packages-except,PATTERNS) list the directories of packages.
packages = $(patsubst github.com/gdask/gdask/%,./%,$(shell $(GO) list -e -find $(1)))
packages-except = $(filter-out $(call matching,$(1)),$(call packages,$(PKGS)))
# $(call matching,PATTERNS) translates Go's package patterns to make's.
matching = $(subst /...,,$(1)) $(subst ...,%,$(filter %/...,$(1)))

FAST_TESTS = $(filter-out $(call matching,$(AUXILIARY)),$(call packages,-f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' $(PKGS)))

# Each cluster of the tests looks for Python. A version manager's shim would choose the same one every time, and takes longer than Python.
PYTHON_LINKS := $(BIN)/test/python
$(PYTHON_LINKS): always
	@rm -rf $@ && mkdir -p $@
	@if python=$$(python3 -c 'import sys; print(sys.executable)' 2>/dev/null); then ln -s "$$python" $@/python3; ln -s python3 $@/python; fi

# Most tests have a small heap, which they would collect every 4 MB. The race targets and test-long keep the default GOGC.
test-go: $(PYTHON_LINKS) ## run only the fast Go tests (no network, Python or root needed)
	@echo "Compiling and running the Go tests. The slowest package comes first, and takes a few minutes."
	@$(call fast-tests,$(FAST_TESTS))

fast-tests = PATH=$(call absolute,$(PYTHON_LINKS)):"$$PATH" $(FAST_BUILD) \
	  $(GO_TEST) -short -parallel 8 -timeout 30m -exec '$(TEST_ENV) GOGC=400' $(SLOWEST) $(1) | \
	  { n=0; while IFS= read -r line; do \
	    case $$line in "ok  "* | FAIL?github.com/*) printf '[%3d/%d] ' $$((++n)) $(words $(1)) ;; esac; printf '%s\n' "$$line"; done; }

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
left-out = $(filter $(call matching,$(AUXILIARY)),$(1))$(shell grep -ls 'testing.Short()' $(1)/*_test.go)

LONG_PACKAGES = $(foreach p,$(call packages,$(SEQUENTIAL) $(COMMANDS)),$(if $(call left-out,$(p)),$(p)))

# The command's tests of Slurm jobs and reloads run one at a time, for minutes, so they get their own run.
SLOW_COMMAND_TESTS := ^Test(Allocation|Slurm|Reload)_

test-long: build ## run what test and the race targets leave out: slow tests of the command and of sequential packages, memory tests, and a tiny bench-scale
	$(GO_TEST) -parallel 8 -timeout 20m $(filter-out ./cmd/gdask,$(LONG_PACKAGES))
	$(GO_TEST) -parallel 8 -timeout 20m -skip '$(SLOW_COMMAND_TESTS)' ./cmd/gdask
	$(GO_TEST) -parallel 8 -timeout 20m -run '$(SLOW_COMMAND_TESTS)' ./cmd/gdask
	$(GO_TEST) -run 'TestLargeValues_ReadKillsNoWorker|TestMove_CountsOnce|TestMemory_ResultsExceedLimit' ./core/cluster ./core/tests/doctest ./sdk/helper/sharedmemory
	$(GO_TEST) -run 'TestJoin_ExceedsTheWorkersMemory|TestLeftJoin_SpreadsFrequentKeys|TestShuffle_AdvisesOnAKeyThatCannotFit' ./sdk/gdask
	$(if $(STATIC),$(MAKE) --old-file=build bench-scale SIZES=4 DASK_SIZES=none TASK_TIME=1ms TIMEOUT=5m ROWS='join status tree named-worker time-limit dashboard retire lose')
	@$(REPORT_KUBERNETES)

# The tasks in stored journals run only on the version of Python that pickled them.
RELEASED_PYTHON ?= python3.11

$(JOURNALS)/.ready: sdk/python/requirements.txt
	@$(RELEASED_PYTHON) -c '' || { echo "the stored journals need Python 3.11; set RELEASED_PYTHON to its path"; exit 1; }
	$(RELEASED_PYTHON) -m venv $(@D)
	$(@D)/bin/python -m pip install --quiet --disable-pip-version-check --no-compile -c $< distributed grpcio pathspec
	.tools/compile-python.sh $(@D)/bin/python
	touch $@

COMPATIBLE_TEST = RELEASES=$(call absolute,$(RELEASES)) GDASK_BIN=$(COMMAND) GDASK_PYTHON=$(VENV_PYTHON) \
  JOURNAL_PYTHON=$(call absolute,$(JOURNALS))/bin/python \
  $(GO_TEST) -tags compatible -count=1 -parallel 2 -timeout 60m ./core/tests/compatibility

compatible: build venv $(JOURNALS)/.ready ## check the baseline's names, plugins, manual and examples, and all stored data; RUN selects tests, and PAGES pages
	$(COMPATIBLE_TEST) -run '$(RUN)' -skip '$(call except-gate,$(GATE_COMPATIBLE))' -pages='$(PAGES)'

compatible-quick: venv $(JOURNALS)/.ready ## check the baseline's names and plugins, and all stored data
	$(COMPATIBLE_TEST) -run '$(GATE_COMPATIBLE)'

compatible-fixtures: venv $(JOURNALS)/.ready ## record the files that the baseline stores, after naming a new one
	$(COMPATIBLE_TEST) -run '^TestRecord$$' -record=$(BASELINE)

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

chaos: build ## run random graphs for CHAOSTIME (default 60s) while killing the scheduler, and killing, freezing, starving and disconnecting workers
	$(BIN)/gdask chaos --duration $(CHAOSTIME) $(if $(SEED),--seed $(SEED))

# The scenarios mostly wait, so they all run at once.
network-test: build plugins venv ## test clusters on separate hosts through vanished hosts, cut links and pauses (Linux, as root); RUN selects tests
	@$(call network-tests,-parallel 32 -run '$(RUN)' -skip '^Test(Target|Compare)$(call except-gate,|$(GATE_NETWORK))')

network-test-quick: build plugins venv ## run the gate's part of network-test
	@$(call network-tests,-parallel 32 -run '$(GATE_NETWORK)')

network-tests = if unshare --net --mount --pid --fork ip link add test type bridge; then \
	  GDASK_BIN=$(COMMAND) GDASK_PYTHON=$(VENV_PYTHON) GDASK_TEST_SOURCE="$$CHECKOUT" \
	    $(GO) test -tags network -vet=off -count=1 -timeout 30m $(1) ./core/tests/networktest; \
	else \
	  echo "$(if $(CI),failed,skipped): $@ needs Linux, root, iproute2 and util-linux"; test -z "$(CI)"; \
	fi

fuzz: ## fuzz every target for FUZZTIME (default 10s)
	@grep -rl --exclude-dir=bin --include='*_test.go' '^func Fuzz' . | xargs -n1 dirname | sort -u | while read -r d; do \
	  grep -ho '^func Fuzz[A-Za-z0-9_]*' $$d/*_test.go | sed 's/func //' | while read -r f; do \
	    echo "== $$d $$f"; $(GO) test -run '^$$' -fuzz "^$$f$$" -fuzztime $(FUZZTIME) $$d </dev/null || exit 1; \
	  done || exit 1; done

.PHONY: test-go race race-long test-long compatible compatible-quick compatible-fixtures simulate-quick simulate conformance sql-example \
  chaos network-test network-test-quick fuzz
