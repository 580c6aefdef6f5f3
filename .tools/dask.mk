##@ Dask's own tests and new Dask releases

# The URL or directory of a Git repository with distributed's release tags, and the suites of its tests to run.
DASK_REPOSITORY ?= https://github.com/dask/distributed
SUITES := $(if $(WORKERS),workers,scheduler client)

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

# The pinned release's tests turn warnings into errors, so they need the Python and libraries of their time.
$(DASKTESTS)/.ready: sdk/python/tests/upstream/requirements.txt
	rm -rf $(DASKTESTS)
	$(RELEASED_PYTHON) -m venv $(DASKTESTS)/venv
	$(DASKTESTS)/venv/bin/python -m pip install --quiet --disable-pip-version-check --no-compile -r $<
	git -c advice.detachedHead=false clone --quiet --depth 1 --branch $$(sed -n 's/^distributed==//p' $<) "$(DASK_REPOSITORY)" $(DASKTESTS)/distributed
	cp $(DASKTESTS)/venv/lib/python3*/site-packages/distributed/_version.py $(DASKTESTS)/distributed/distributed
	touch $@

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

.PHONY: dask-tests dask-tests-quick dask-tests-table dask-tests-select dask-tests-reachable wire-check wire-diff fingerprints \
  dask-upgrade
