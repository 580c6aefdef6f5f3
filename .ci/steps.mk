# The schedules of `make ci` and `make release-check`. Each step is a target of the top-level Makefile.
# Stages run in order, and a failure in one skips the later ones.
SHELL := /bin/bash
LOGS  := bin/ci

# With the same flags everywhere, all steps but race share one set of compiled packages, and
# -trimpath keeps that cache valid in any clone.
export GOFLAGS += -trimpath
# Tests link hundreds of executables, and none needs debug information.
export GOFLAGS += -ldflags=-w
ifeq ($(shell go env GOOS),linux)
export CGO_ENABLED := 0
endif

# Cheapest first, since the first failure stops the run.
CHECKS := format-check tidy-check venv lint-python generate-check dashboard-check lint
README := demo test

# These steps write to bin/ or rewrite generated files, so they finish before the tests start.
SETUP := build plugins package-test-wheel golden tour

# Longest first. Much of their time is spent waiting for other processes, so several run at once.
TESTS := race interop package-test-default compatible manual portable-test dashboard-test test-long \
  dist conformance wire-check dask-tests-reachable

RELEASE_SETUP := build package-test-wheel
RELEASE_TESTS := cross dist interop-oldest package-test-oldest package-test-newest newest-go

# $(call stage,STEPS,FLAGS)
stage = $(MAKE) -f .ci/steps.mk $(2) $(addprefix step-,$(1))

.PHONY: ci release-check ci-stages release-check-stages
ci release-check:
	@rm -rf $(LOGS) && mkdir -p $(LOGS)
	@TIMEFORMAT='total: wall %0R s, CPU %0U s user and %0S s system'; time { \
	  $(MAKE) -f .ci/steps.mk $@-stages; status=$$?; \
	  .ci/report.sh $(LOGS); \
	}; exit $$status

ci-stages:
	@$(call stage,$(CHECKS),--jobs=2)
	@$(call stage,$(README))
	@$(call stage,$(SETUP),--jobs=2)
	@$(call stage,$(TESTS),--jobs=3 --keep-going PLATFORMS=)
	@$(call stage,network-test chaos)

release-check-stages:
	@$(call stage,$(RELEASE_SETUP))
	@$(call stage,$(RELEASE_TESTS),--jobs=2 --keep-going)

step-lint-python: step-venv
step-generate-check: step-format-check step-tidy-check
step-dashboard-check: step-generate-check
step-lint: step-dashboard-check
step-tour: step-build

# Like network-test, it runs alone: faults arrive by the clock, and a starved cluster never finishes its graph.
step-chaos: ARGS = CHAOSTIME=15s SEED=1

# --old-file keeps a step from rebuilding what other steps are using.
step-%:
	@MAKEFLAGS= .ci/step.sh $(LOGS) $* make $(addprefix --old-file=,$(filter-out $*,build plugins package-test-wheel golden)) $* $(ARGS)
