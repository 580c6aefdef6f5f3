name: release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+*"]

permissions:
  contents: write

jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # make dist clones the repository
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          cache: false # a release is built from nothing but its source
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - run: make release
      - run: gh release create "$GITHUB_REF_NAME" dist/* --verify-tag --notes-file CHANGELOG.md
        env:
          GH_TOKEN: ${{ github.token }}
