# Runs the quick and slow tests on every supported system. .ci/run adds long tests, which need Linux.
name: test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-latest, macos-latest, windows-latest]
        # The oldest supported version, and the version in the Dockerfile.
        node: ["26.10", "26"]
        include:
          - { os: ubuntu-latest, node: latest }
    runs-on: ${{ matrix.os }}
    # The tests have never passed on macOS or Windows, and `latest` can be a new major, so these cannot block a release.
    continue-on-error: ${{ matrix.os != 'ubuntu-latest' || matrix.node == 'latest' }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: ${{ matrix.node }}
          cache: npm
      - run: npm test -- quick slow
        # Shorter than the job's limit, which cancels the job. `continue-on-error` covers only a failure.
        timeout-minutes: 45

  check:
    runs-on: ubuntu-latest
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          # The compatibility checks compare with earlier releases.
          fetch-depth: 0
      - uses: actions/setup-node@v5
        with:
          node-version: "26"
          cache: npm
      - run: npm run setup
      - run: npm run check
      - run: npm run site

  object-storage:
    runs-on: ubuntu-latest
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: "26"
          cache: npm
      - uses: mamba-org/setup-micromamba@v3
      - run: micromamba create --yes --quiet --prefix "$PWD/.setup/s3" --channel conda-forge seaweedfs=4.18 rclone=1.73
      - run: npm test -- test/object-store test/cluster/operations/total-loss.test.ts
