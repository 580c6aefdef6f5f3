# The everyday targets. The others are in .tools/*.mk, by subject. Run `make` to list all of them.
# The text after "##" documents a target, and "##@" starts a group.

# The make that comes with macOS ignores .SHELLFLAGS.
SHELL := /bin/bash -eu -o pipefail
.DEFAULT_GOAL := help

$(if $(wildcard .tools/examples.work),,$(error run make in the checkout, or use make -C CHECKOUT))
include .tools/settings.mk

##@ Everyday

help: ## list the targets
	@awk -F ':.*## ' '/^##@ / {printf "\n%s\n", substr($$0, 5)} /^[a-z-]+:.*## / {printf "  %-21s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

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

lint: $(TOOLS)/golangci-lint ## run golangci-lint and gdask-vet
	$(TOOLS)/golangci-lint run $(PKGS)
	$(GO) run ./cmd/gdask-vet $(PKGS)

fmt: ## format all Go files
	gofmt -w $$(git ls-files '*.go')

generate: $(TOOLS)/msgp ## regenerate message codecs and plugin contracts (needs protoc)
	PATH=$(call absolute,$(TOOLS)):$$PATH $(GO) generate $(PKGS)

pages: ## regenerate the manual's references: keys, commands, features and Python
	$(GO) test ./cmd/gdask -count=1 -run TestGeneratedPages -write-pages
	python3 .tools/python_reference.py >core/docs/reference/python.md

ci: ## run the gate, which every change must pass, and print the time of each step
	@$(MAKE) --no-print-directory --file .ci/steps.mk gate

ci-full: ## run all tests that the gate leaves out
	@$(MAKE) --no-print-directory --file .ci/steps.mk full

# Where Debian unstable's Slurm is unpacked.
CURRENT_SLURM := $(BIN)/current-slurm
CURRENT_SLURM_TEST = .ci/current-slurm.sh run $(CURRENT_SLURM) $(GO_TEST) -count=1 -parallel 8 -timeout 30m

current-slurm: $(CURRENT_SLURM)/.ready

$(CURRENT_SLURM)/.ready: .ci/current-slurm.sh
	$< download $(@D)
	touch $@

current-slurm-test: current-slurm ## run the Slurm tests with Debian unstable's Slurm (Debian, as root)
	status=0; \
	$(CURRENT_SLURM_TEST) ./builtin/cluster/slurm ./sdk/helper/testing/slurmtest || status=1; \
	$(CURRENT_SLURM_TEST) -run 'TestSlurm|TestAllocation|TestSbatch|TestSubmit_ArrayMatchesSbatch' ./cmd/gdask || status=1; \
	exit $$status

# The names are literal, so that directories given on the command line are kept.
clean: ## remove build output and environments from the checkout
	rm -rf bin dist .venv .venv-oldest .venv-ecosystem .venv-journals .venv-jupyterlab .venv-sent .venv-versions $(UI)/node_modules $(UI)/.tests

.PHONY: help build plugins always demo test lint fmt generate pages ci ci-full current-slurm current-slurm-test clean

include $(patsubst %,.tools/%.mk,go-tests python-tests dask checks dashboard benchmarks release)
