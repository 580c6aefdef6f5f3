##@ Dashboard and manual

tour: build ## demonstrate and check the features of local clusters, from Go and from the command line
	$(BIN)/localcluster
	GDASK_BIN=$(COMMAND) examples/localcluster/commands.sh

manual: build venv ## run the commands in README.md and core/docs, and check their output
	GDASK_BIN=$(COMMAND) GDASK_PYTHON=$(VENV_PYTHON) $(GO) test -tags manual -vet=off -count=1 -timeout 40m -parallel 2 ./core/tests/doctest \
	  -run '^($(shell grep -l '^//go:build manual' core/tests/doctest/*_test.go | xargs sed -n 's/^func \(Test[A-Za-z0-9_]*\).*/\1/p' | paste -sd'|' -))$$'

$(UI)/node_modules/.package-lock.json: $(UI)/package-lock.json
	cd $(UI) && npm ci --ignore-scripts --loglevel=error

dashboard: $(UI)/node_modules/.package-lock.json ## build the embedded dashboard assets from core/scheduler/dashboard/ui (needs npm)
	$(GO) test ./core/scheduler/dashboard -count=1 -run TestTypeScript_TypesMatchJSON -write-types
	cd $(UI) && npm run --silent build

dashboard-check: dashboard ## lint and type-check the TypeScript, and fail if the committed assets are stale
	cd $(UI) && npm run --silent lint
	@git diff --exit-code --stat -- $(UI)/src/types.ts core/scheduler/dashboard/web/assets || { echo "the dashboard assets are stale; commit the output of make dashboard"; exit 1; }

dashboard-test: build $(UI)/node_modules/.package-lock.json ## test the dashboard of a live cluster in Chromium, or in the browser named by CHROMIUM
	$(GO) build -ldflags '$(LDFLAGS)' -o $(BIN)/dashboard-test/gdask-plugin-worker-retry ./examples/worker-retry
	cd $(UI) && npm run --silent build && GDASK_BIN=$(COMMAND) timeout 600 node --enable-source-maps --test --test-reporter=spec .tests/*.test.mjs

jupyterlab-test: build $(UI)/node_modules/.package-lock.json $(JUPYTERLAB)/.ready ## test the dashboard's panels in JupyterLab with Dask's extension (not part of ci)
	cd $(UI) && npm run --silent build && GDASK_BIN=$(COMMAND) JUPYTERLAB=$(call absolute,$(JUPYTERLAB)) SCREENSHOTS=$(call absolute,$(BIN))/jupyterlab-test \
	  timeout 900 node --enable-source-maps --test --test-reporter=spec .tests/jupyterlab.mjs

$(JUPYTERLAB)/.ready: $(UI)/tests/jupyterlab-requirements.txt
	python3 -m venv $(JUPYTERLAB)
	$(JUPYTERLAB)/bin/python -m pip install --quiet --disable-pip-version-check --no-compile -r $<
	touch $@

screenshots: dashboard ## regenerate the manual's screenshots
	$(MAKE) build
	cd $(UI) && GDASK_BIN=$(COMMAND) node .tests/screenshots.mjs "$$CHECKOUT"/core/docs/pictures

.PHONY: tour manual dashboard dashboard-check dashboard-test jupyterlab-test screenshots
