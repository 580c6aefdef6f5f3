# The directories and compiler settings that all targets share.

# Output directories. They are relative, because make would split the checkout's path at spaces. Only the
# command line overrides them: VENV or TOOLS in the environment may belong to another project.
BIN        := bin
TOOLS      := $(BIN)/tools
WHEELS     := dist
VENV       := .venv
OLDEST     := .venv-oldest
ECOSYSTEM  := .venv-ecosystem
JUPYTERLAB := .venv-jupyterlab
VERSIONS   := .venv-versions
DASKTESTS  := .dask-tests
JOURNALS   := .venv-journals
# The environment that make compare-environments sends.
SENT := .venv-sent
# Where released commits are extracted and built.
RELEASES := $(BIN)/released
# Where the Dask releases that make fingerprints reads are downloaded.
DASKRELEASES := $(BIN)/dask-releases

$(foreach name,BIN TOOLS WHEELS VENV OLDEST ECOSYSTEM JUPYTERLAB VERSIONS DASKTESTS JOURNALS SENT RELEASES DASKRELEASES, \
  $(if $(filter-out 1,$(words $($(name))) $(words x$($(name))x)),$(error $(name) must be a path without spaces, got "$($(name))")))
$(if $(findstring :,$(CURDIR)),$(error search paths cannot contain the colon in "$(CURDIR)"; move the checkout))

# $(call absolute,PATH) is a shell word. The shell reads the checkout's path from the environment, so it may contain quotes.
export CHECKOUT := $(CURDIR)
absolute = $(if $(filter /%,$(1)),,"$$CHECKOUT"/)$(1)
COMMAND     := $(call absolute,$(BIN))/gdask
VENV_PYTHON := $(call absolute,$(VENV))/bin/python

# The release whose documented programs must keep working.
BASELINE := $(shell cat core/tests/compatibility/baseline.txt)

GO      ?= go
VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo devel)
# A plugin keeps its own engine only if it has the same stamp as gdask. The tool runs here even in a cross-compilation.
STAMP    = $(shell GOOS= GOARCH= $(STATIC) $(GO) run -trimpath ./cmd/buildstamp)
LDFLAGS  = -w -X main.version=$(VERSION) $(STAMP)
# Otherwise LDFLAGS in the environment would make every command of every recipe run that tool.
unexport LDFLAGS

PKGS    := ./...
UI      := core/scheduler/dashboard/ui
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
GATE_PACKAGE := $(patsubst %,sdk/python/tests/wheel/test_%.py,short_calls batching functions graphs stream lost_connections lives simulation resumable)
GATE_COMPATIBLE := ^Test(Names|Stored|Plugins|Peers|BaselineCompiles)_
GATE_NETWORK    := ^TestVanishedHost_WorkMoves
# The full run sets EXCEPT_GATE, to leave those parts out.
except-gate = $(if $(EXCEPT_GATE),$(1))

# The example plugins are separate modules. In a workspace with gdask, they share its compiled packages.
WORKSPACE := GOWORK="$$CHECKOUT"/.tools/examples.work
