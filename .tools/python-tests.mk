##@ Python tests

# A Python interpreter of version gdaskprogram.OldestPython, with NumPy and pandas. If empty, its tests are skipped.
OLDEST_PYTHON ?=
# An interpreter that tests the package in addition to python3, and the tests that it runs.
PACKAGE_OLDEST_PYTHON ?=
PACKAGE_TESTS ?= test_package.py test_daskpage.py
# Interpreters of the supported versions other than python3's, for versions-test.
OTHER_PYTHONS ?=

test-python: $(VENV)/.unit-ready ## run only the Python part of make test
	$(FAST_BUILD) $(GO) build -ldflags '$(LDFLAGS)' -o $(BIN)/test/ ./cmd/gdask
	$(FAST_BUILD) $(WORKSPACE) $(GO) build -ldflags '$(LDFLAGS)' -o $(BIN)/test/plugins/gdask-plugin-worker-mycustom ./examples/worker-minimal
	$(PYTEST) sdk/python/tests/unit -k 'not $(PIP_BUILD_TEST)'
	GDASK_BIN=$(call absolute,$(BIN))/test/gdask $(PYTEST) sdk/python/tests/interop/test_localcluster_plugins.py::test_plugin_class_inherits_program_environment
	GDASK_BIN=$(call absolute,$(BIN))/test/gdask PYTHONPATH=sdk/python $(PYTEST) sdk/python/tests/versions/test_speedups.py

package-test: package-test-default package-test-oldest ## install the wheel into new environments outside the tree and test it there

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

package-test = GDASK_TESTED_RELEASE='$(VERSION)' .tools/package-test.sh $(1) $(BIN)/wheel/*.whl sdk/python/$(2) $(3)

versions-test: export GDASK_SPEEDUPS_SEEDS ?= 18
versions-test: build venv ## run the tests that depend on Python's version, with python3 and each of OTHER_PYTHONS
	GDASK_BIN=$(COMMAND) PYTHONPATH=sdk/python $(PYTEST) sdk/python/tests/versions
	$(if $(OTHER_PYTHONS),,@echo "skipped: other versions of Python, because OTHER_PYTHONS is not set")
	for python in $(OTHER_PYTHONS); do \
	  environment=$(VERSIONS)/$$($$python -c 'import platform; print(platform.python_version())'); \
	  $$python -m venv $$environment; \
	  $$environment/bin/python -m pip install --quiet --disable-pip-version-check --no-compile -c sdk/python/requirements.txt distributed pytest; \
	  GDASK_BIN=$(COMMAND) PYTHONPATH=sdk/python $$environment/bin/python -m pytest -q -p no:cacheprovider sdk/python/tests/versions; done

ecosystem: package-test-wheel $(ECOSYSTEM)/.ready ## test the wheel with xarray, joblib, XGBoost, LightGBM, Optuna, Prefect and Snakemake
	$(ECOSYSTEM)/bin/python -m pip install --quiet --disable-pip-version-check --no-deps --force-reinstall $(BIN)/wheel/*.whl
	env -u GDASK_BIN -u GDASK_PYTHON -u PYTHONPATH $(ECOSYSTEM)/bin/python -m pytest -v -p no:cacheprovider sdk/python/tests/ecosystem

$(ECOSYSTEM)/.ready: sdk/python/tests/ecosystem/requirements.txt
	python3 -m venv $(ECOSYSTEM)
	$(ECOSYSTEM)/bin/python -m pip install --quiet --disable-pip-version-check --no-compile -r $<
	touch $@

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
	GDASK_PYTHON=$(VENV_PYTHON) $(GO_TEST) -tags python -timeout 15m ./cmd/gdask -run '^TestWorkerClass_(Every|IsNever)|^TestAdmission_Every|^TestLaunchers_(Apply|Start)|^TestReload_Twenty|^TestSubmit_UsesEdited|^TestPythonClass_'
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

.PHONY: test-python package-test package-test-wheel package-test-default package-test-quick package-test-oldest \
  versions-test ecosystem venv golden interop interop-quick without-speedups interop-oldest
