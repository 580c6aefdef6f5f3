##@ Benchmarks (see core/BENCHMARKS.md)

bench: build plugins ## run the Go benchmarks, then gdask bench with processes and with threads
	$(GO) test -run '^$$' -bench . -benchmem -benchtime 0.5s ./sdk/wire ./core/scheduler/state
	$(GO) test -run '^$$' -bench Admission -benchtime 5s ./sdk/gdask
	$(BIN)/gdask bench --processes --reference --worker-class mycustom
	$(BIN)/gdask bench --threads --reference

bench-streams: ## compare the CPU time of streams, shuffles, joins and k-means with plain goroutines
	$(GO) test -run '^$$' -bench 'Stream$$' -benchtime 1x ./sdk/gdask
	$(GO) test -run '^$$' -bench 'Shuffle|KMeans|PageRank|ThreeTables|InvertedIndex|ChainedStreams' -benchtime 5x ./sdk/gdask

bench-targets: build ## measure crash recovery, the journal, fair sharing and batches against their targets; TARGETS selects, SCALE=0.01 shrinks
	$(BIN)/gdask bench --repeats 7 --scale $(or $(SCALE),1) $(or $(TARGETS),crashes journal recovery journal-size sharing commands array command-crashes)

# SCHEDULERS lists gdask executables, to compare several in one run. DASK_SIZES=none leaves Dask out.
bench-scale: build $(if $(filter none,$(DASK_SIZES)),,venv) ## measure a scheduler with 10 to 10,000 simulated workers against its targets, next to Dask's (Linux); SIZES and ROWS select
	$(GO) build -o $(BIN)/ ./cmd/scalebench
	$(BIN)/scalebench $(call option,sizes,$(SIZES)) $(call option,rows,$(ROWS)) $(call option,task-time,$(TASK_TIME)) $(call option,timeout,$(TIMEOUT)) \
	  $(if $(filter none,$(DASK_SIZES)),,-python $(VENV_PYTHON) $(call option,dask-sizes,$(DASK_SIZES))) $(or $(SCHEDULERS),$(COMMAND))

# $(call option,NAME,VALUE) is a flag, unless the value is empty.
option = $(if $(2),-$(1) '$(2)')

compare: build venv ## compare Go tasks on gdask with Python tasks on Dask
	$(VENV)/bin/python sdk/python/tests/bench/compare.py $(COMMAND)

# Frisky's license allows running it, but not reverse engineering: use only its public API, and only in benchmarks.
FRISKY := $(BIN)/frisky
$(FRISKY)/.ready: | venv
	$(VENV)/bin/python -m pip install --quiet --disable-pip-version-check --upgrade --target $(FRISKY) -c sdk/python/requirements.txt frisky==0.7.2
	touch $@

compare-client: build venv $(FRISKY)/.ready ## compare short calls with Frisky, Dask and ProcessPoolExecutor; RAY=PYTHON adds Ray, ROWS selects
	PYTHONPATH=$(call absolute,$(FRISKY)) $(VENV)/bin/python sdk/python/tests/bench/client.py $(COMMAND) $(addprefix --ray=,$(RAY)) \
	  $(addprefix --repeats=,$(ROUNDS)) $(if $(ROWS),--only $(ROWS))

compare-python: build venv ## compare Dask programs on Dask and on the python worker class (about half an hour)
	$(VENV)/bin/python sdk/python/tests/bench/workers.py $(COMMAND)

compare-workloads: build venv $(FRISKY)/.ready ## compare large DataFrame and array jobs on Dask, Frisky, gdask and one thread (Linux); WORKLOADS selects
	GDASK_BIN=$(COMMAND) PYTHONPATH=$(call absolute,$(FRISKY)) $(VENV)/bin/python sdk/python/tests/bench/workloads.py $(WORKLOADS)

compare-resumable: build venv ## measure the cost of gdask.resumable per task, and of planning a resume (Linux)
	GDASK_BIN=$(COMMAND) PYTHONPATH=sdk/python $(VENV)/bin/python sdk/python/tests/bench/resumecost.py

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
build-released = commit=$$(git rev-parse --short=9 '$(RELEASED)'); \
  .tools/extract-commit.sh $$commit $(RELEASES)/$$commit; \
  $(GO) -C $(RELEASES)/$$commit build -buildvcs=false -ldflags "-X main.version=$$commit" -o bin/ ./cmd/gdask

compare-release compare-environments: RELEASED ?= $(BASELINE)
compare-release: build ## compare task rate, latency, startup and idle memory with the baseline, or with the commit RELEASED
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

network-bench: build plugins venv ## measure recovery from network faults against its targets, next to Dask (Linux, as root)
	@$(call network-tests,-parallel 1 -v -run '^TestTarget_$(RUN)')

compare-network: build venv ## compare data jobs on separate hosts with Dask, and count the copies in broadcasts (Linux, as root); RUN=DataJobs or Copies selects
	@export GDASK_TEST_HOSTS=$(HOSTS) GDASK_TEST_COPY_HOSTS=$(COPY_HOSTS) \
	  GDASK_TEST_ARGUMENTS='$(JOBS) $(addprefix --rounds=,$(ROUNDS)) $(addprefix --scale=,$(SCALE))'; \
	$(call network-tests,-parallel 1 -v -run '^TestCompare_$(RUN)')

.PHONY: bench bench-streams bench-targets bench-scale compare compare-client compare-python compare-workloads compare-resumable compare-values \
  compare-stopping compare-classes compare-layers compare-release compare-environments compare-schedulers network-bench \
  compare-network
