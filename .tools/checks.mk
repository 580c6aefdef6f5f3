##@ Static checks and tools

lint-python: venv ## lint all Python files and type-check the packages
	cd sdk/python && $(VENV_PYTHON) -m ruff check --quiet --output-format concise --config pyproject.toml ../.. ../../examples/worker-python/gdask-plugin-worker-warm
	cd sdk/python && $(VENV_PYTHON) -m mypy --no-error-summary

vet: format-check ## check formatting and run go vet
	$(GO) vet $(PKGS)

format-check: ## fail if a Go file is not formatted
	@out=$$(gofmt -l $$(git ls-files '*.go')); test -z "$$out" || { echo "not formatted, run make fmt:"; echo "$$out"; exit 1; }

generate-check: generate ## fail if generated code is stale
	@git diff --exit-code -I 'protoc  *v' -- '*_gen.go' '*.pb.go' || { echo "generated code is stale; commit the output of make generate"; exit 1; }
	@new=$$(git ls-files --others --exclude-standard -- '*_gen.go' '*.pb.go'); test -z "$$new" || { echo "generated code is not committed: $$new"; exit 1; }

tidy-check: ## fail if go.mod or go.sum is not tidy
	$(GO) mod tidy -diff
	for m in $(MODULES) examples/worker-sql; do (cd $$m && $(GO) mod tidy -diff); done

tools: $(TOOLS)/golangci-lint ## build the pinned tools (takes minutes the first time)

$(TOOLS)/golangci-lint $(TOOLS)/msgp &: .tools/go.mod .tools/go.sum
	@mkdir -p $(TOOLS)
	cd .tools && $(GO) build -o $(call absolute,$(TOOLS))/ tool
	@touch $(TOOLS)/golangci-lint $(TOOLS)/msgp

# The manual's examples run go mod tidy offline. It also reads the tests of dependencies, which only tidy itself downloads.
download: venv $(JOURNALS)/.ready tools $(UI)/node_modules/.package-lock.json ## download all that the tests need, including the baseline's modules
	for m in . $(MODULES) examples/worker-sql; do $(GO) -C $$m mod download; done
	-for m in . $(MODULES); do $(GO) -C $$m mod tidy -diff; done
	$(WORKSPACE) $(GO) list -deps -test ./... $(addprefix ./,$(addsuffix /...,$(MODULES) examples/worker-sql)) >/dev/null
	.tools/extract-commit.sh $(BASELINE) $(RELEASES)/$(BASELINE)
	$(GO) -C $(RELEASES)/$(BASELINE) mod download

.PHONY: lint-python vet format-check generate-check tidy-check tools download
