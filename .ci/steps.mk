# The schedule of `make ci`. Each step is a target of the top-level Makefile.
#
# Most tests spend their time waiting for other processes, so three steps run at once. Steps that
# only compile or analyze run at the lowest priority, in whatever CPU time the tests leave.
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

# These steps write to bin/ or rewrite generated files, so they finish before the others start.
SETUP := venv generate-check dashboard-check demo build plugins package-test-wheel golden tour

# Longest first.
TESTS := race interop package-test-default test manual compatible interop-oldest package-test-oldest package-test-newest \
  portable-test dashboard-test test-long dist conformance chaos wire-check newest-go dask-tests-reachable
CHECKS := format-check lint lint-python tidy-check cross

.PHONY: all setup tests checks
all:
	@rm -rf $(LOGS) && mkdir -p $(LOGS)
	@TIMEFORMAT='total: wall %0R s, CPU %0U s user and %0S s system'; time { \
	  $(MAKE) -f .ci/steps.mk --jobs=2 setup || { .ci/report.sh $(LOGS); exit 1; }; \
	  nice -n 19 $(MAKE) -f .ci/steps.mk --keep-going checks & \
	  $(MAKE) -f .ci/steps.mk --keep-going --jobs=3 tests; tests=$$?; \
	  wait $$!; checks=$$?; \
	  .ci/report.sh $(LOGS); \
	}; [ $$tests$$checks = 00 ]

setup: $(SETUP:%=step-%)
tests: $(TESTS:%=step-%)
checks: $(CHECKS:%=step-%)

step-demo: step-generate-check step-dashboard-check
step-build: step-demo
step-plugins step-package-test-wheel step-tour: step-build
step-golden: step-venv step-generate-check

step-chaos: ARGS = CHAOSTIME=15s
step-dist: ARGS = PLATFORMS=darwin/arm64

# --old-file keeps a step from rebuilding what other steps are using.
step-%:
	@MAKEFLAGS= .ci/step.sh $(LOGS) $* make $(addprefix --old-file=,$(filter-out $*,build plugins package-test-wheel golden)) $* $(ARGS)
