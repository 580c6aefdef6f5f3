##@ Releases and other platforms

dist: ## build self-contained archives for Linux and macOS into dist/
	VERSION='$(VERSION)' .tools/dist.sh

wheel: ## build Python wheels into dist/, for Linux and Windows, or for PLATFORMS such as "linux/arm64 darwin/arm64"
	for platform in $(or $(PLATFORMS),linux/amd64 linux/arm64 windows/amd64); do \
	  GDASK_VERSION='$(VERSION)' GOOS=$${platform%/*} GOARCH=$${platform#*/} \
	    python3 -m pip wheel --quiet --disable-pip-version-check --no-deps --wheel-dir $(WHEELS) ./sdk/python; done
	@ls -l $(WHEELS)/*.whl

# dist empties the directory, so it runs first.
release: ## build and check what a tag publishes: archives, wheels and their checksums in dist/
	@git describe --tags --exact-match >/dev/null 2>&1 && test -z "$$(git status --porcelain)" || \
	  { echo "make release needs a tagged commit without changes; commit them, and run git tag vX.Y.Z"; exit 1; }
	$(MAKE) dist
	$(MAKE) wheel WHEELS=dist PLATFORMS='$(or $(PLATFORMS),linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64)'
	cd dist && sha256sum -- *.whl >>SHA256SUMS
	.tools/release-install.sh '$(VERSION)'

cross: ## check that the code compiles for macOS (with tests) and Windows (without)
	CGO_ENABLED=0 GOOS=darwin GOARCH=arm64 $(GO) vet $(PKGS)
	CGO_ENABLED=0 GOOS=windows GOARCH=amd64 $(GO) build $(PKGS)

portable: ## build bin/portable/gdask for Linux with the code that macOS uses; go test takes -overlay bin/portable/overlay.json too
	@mkdir -p $(BIN)/portable
	$(GO) run .tools/portable/main.go $(BIN)/portable
	$(GO) build -overlay $(BIN)/portable/overlay.json -ldflags '$(LDFLAGS)' -o $(BIN)/portable/ ./cmd/gdask

LIKE_MACOS = GO='$(GO)'; source .tools/portable/environment.sh

# The last line avoids $(MAKE), which a dry run would execute.
portable-test: portable venv ## test clusters of that build, then run make test with that code and macOS's TMPDIR; Python's Linux-only features are hidden too
	$(WORKSPACE) $(GO) build -overlay $(BIN)/portable/overlay.json -ldflags '$(LDFLAGS)' -o $(BIN)/portable/plugins/gdask-plugin-worker-mycustom ./examples/worker-minimal
	$(LIKE_MACOS); export GDASK_BIN=$(call absolute,$(BIN))/portable/gdask GDASK_PYTHON=$(VENV_PYTHON); \
	$(GO) test -tags portable -vet=off -count=1 -timeout 10m ./core/tests/portable; \
	timeout 900 $(PYTEST) sdk/python/tests/portable
	$(LIKE_MACOS); make --no-print-directory test BIN=$(BIN)/portable

release-check: ## run what a release must pass in addition: the oldest Python and Dask, and other platforms
	@$(MAKE) --no-print-directory --file .ci/steps.mk release-check

.PHONY: dist wheel release cross portable portable-test release-check
