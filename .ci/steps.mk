# The schedules of .ci/run. Each step is a target of the top-level Makefile.
# Stages run in order, and a failure in one skips the later ones.
SHELL := /bin/bash
LOGS  := bin/ci
# .ci/run sets this to assignments, such as VENV=PATH, that move the Makefile's directories into its cache.
DIRECTORIES :=

# The steps of a stage are STEP:BUDGET, longest first. A budget is CPU seconds with warm caches.
# These write files that other steps read, so they finish first.
GENERATE := dashboard-check:20 generate-check:20
BUILD    := package-test-wheel:20 build:30 plugins:20

# The gate. Its budgets must fit into 15 minutes on two cores.
GATE_CHECKS := lint:90 lint-python:10 format-check:10 tidy-check:5
GATE_DEMO   := demo:40
GATE_TESTS  := test:600 race:160 compatible-quick:140 interop-quick:120 simulate-quick:100 package-test-quick:110 network-test-quick:20

# The full run. The steps of FULL_ALONE inject faults by the clock, and a starved cluster never finishes its graph.
FULL_SETUP := golden:10 tour:20
FULL_TESTS := interop:1200 race-long:800 portable-test:750 package-test-default:600 test-long:500 compatible:500 manual:400 ecosystem:150 \
  without-speedups:400 versions-test:330 current-slurm-test:80 dashboard-test:100 conformance:100 dist:60 current-slurm:15 wire-check:10 dask-tests-reachable:600
FULL_ALONE := network-test:150 chaos:30

RELEASE_TESTS := cross:600 dist:600 interop-oldest:300 package-test-oldest:100

GATE := download:20 $(GENERATE) $(GATE_CHECKS) $(GATE_DEMO) $(BUILD) $(GATE_TESTS)
FULL := $(FULL_SETUP) $(FULL_TESTS) $(FULL_ALONE)

# These steps download packages, so they use the host's network, one at a time. See isolate.sh.
ONLINE := download tidy-check package-test-wheel package-test-quick package-test-default ecosystem dask-tests-reachable \
  without-speedups versions-test current-slurm cross interop-oldest package-test-oldest

names  = $(foreach step,$(1),$(firstword $(subst :, ,$(step))))
budget = $(or $(firstword $(patsubst $(1):%,%,$(filter $(1):%,$(STEP_BUDGETS) $(GATE) $(FULL) $(RELEASE_TESTS)))),0)

# $(call alone,STEPS) runs one step at a time, which may use both cores.
# $(call paired,STEPS) runs two at a time, each of which builds or tests one Go package at a time.
stage  = $(MAKE) --file .ci/steps.mk $(addprefix step-,$(call names,$(1)))
alone  = $(stage)
paired = $(stage) --jobs=2 --keep-going TEST_JOBS=1

RUNS := gate full release-check selected
.PHONY: $(RUNS) $(addsuffix -stages,$(RUNS)) setup-stages commands names
$(RUNS):
	@mkdir -p $(LOGS) && : >$(LOGS)/summary
	@$(MAKE) --file .ci/steps.mk $@-stages; status=$$?; .ci/report.sh $(LOGS) $$SECONDS; exit $$status

gate-stages:
	@$(call alone,download)
	@$(call paired,$(GENERATE))
	@$(call paired,$(GATE_CHECKS))
	@$(call alone,$(GATE_DEMO))
	@$(call paired,$(BUILD))
	@$(call paired,$(GATE_TESTS))

# These suites spend a third of their time waiting, so three run at once.
full-stages: export EXCEPT_GATE = 1
full-stages: export PLATFORMS =
full-stages: setup-stages
	@$(call paired,$(FULL_SETUP))
	@status=0; $(call paired,$(FULL_TESTS)) --jobs=3 || status=1; $(call alone,$(FULL_ALONE)) --keep-going && exit $$status

release-check-stages: export STEP_BUDGETS = $(RELEASE_TESTS)
release-check-stages: setup-stages
	@$(call paired,$(RELEASE_TESTS))

# After the setup, the steps named by STEPS, as the gate or the full run would run them.
selected-stages: export EXCEPT_GATE = 1
selected-stages: export PLATFORMS =
selected-stages: setup-stages
	@$(if $(AFTER_SETUP),$(call alone,$(AFTER_SETUP)) --keep-going)
AFTER_SETUP = $(filter-out download $(call names,$(BUILD)),$(STEPS))

names:
	@echo $(sort $(call names,$(GATE) $(FULL) $(RELEASE_TESTS)))

setup-stages:
	@$(call alone,download)
	@$(call paired,$(BUILD))

# Prints the commands of the gate and the full run, for TestCI_RunsEveryTest. A dry run of
# test or dask-tests-reachable would probe the machine, and LDFLAGS would hash the sources for every build.
commands:
	@$(MAKE) --dry-run EXCEPT_GATE=1 LDFLAGS= test-go test-python $(filter-out test dask-tests-reachable,$(call names,$(GATE) $(FULL)))

# Most packages of make test wait for other processes, and it is the gate's longest step by far.
step-test step-portable-test: ARGS = TEST_JOBS=2
step-chaos: ARGS = CHAOSTIME=15s SEED=1

# The download is a step of its own, so that the tests run offline.
step-current-slurm-test: step-current-slurm

# --old-file keeps a step from rebuilding what other steps are using.
step-%:
	@MAKEFLAGS= .ci/step.sh $(LOGS) $* $(call budget,$*) $(if $(filter $*,$(ONLINE)),online,offline) \
	  make $(addprefix --old-file=,$(filter-out $*,$(call names,$(BUILD)) golden)) $* $(ARGS) $(DIRECTORIES)
