name: test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  linux:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the compatibility tests build the baseline
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27"
      - uses: actions/setup-python@v7
        with:
          # The last is the default. The released commits need the first.
          python-version: |
            3.11
            3.15
      - uses: actions/setup-node@v7
        with:
          node-version: "26"
      # The gate needs root for its network namespaces. Git refuses a checkout that belongs to another user.
      - run: sudo chown -R root "$GITHUB_WORKSPACE"
      # Root must use the caches that setup-go restores and saves, and hand them back for that.
      - run: sudo env "PATH=$PATH" "GOCACHE=$(go env GOCACHE)" "GOMODCACHE=$(go env GOMODCACHE)" .ci/run
      - run: sudo chown -R "$(id -u)" "$GITHUB_WORKSPACE" "$(go env GOCACHE)" "$(go env GOMODCACHE)"
        if: always()

  macos:
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the version comes from the tags
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27"
      - uses: actions/setup-python@v7
        with:
          python-version: "3.15"
      - run: make demo
      - run: make test
