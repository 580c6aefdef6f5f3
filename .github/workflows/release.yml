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
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # make dist clones the repository
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27"
          cache: false # a release is built from nothing but its source
      - uses: actions/setup-python@v7
        with:
          python-version: "3.15"
      - run: make release
      # Anything after the three numbers, as in v1.0.0-rc.1, must not become the latest release.
      - run: |
          flags=(--verify-tag --notes-file CHANGELOG.md)
          [[ $GITHUB_REF_NAME =~ ^v[0-9]+\.[0-9]+\.[0-9]+$ ]] || flags+=(--prerelease)
          gh release create "$GITHUB_REF_NAME" dist/* "${flags[@]}"
        shell: bash
        env:
          GH_TOKEN: ${{ github.token }}
