name: Check

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-latest
    # Above the limits in .ci/run, with time for the last step.
    timeout-minutes: 100
    steps:
      - uses: actions/checkout@v4
        with:
          # `test:released` takes the last release's tests from the history.
          fetch-depth: 0
      - uses: actions/setup-node@v4
        with:
          node-version: 24
          cache: npm
          cache-dependency-path: "**/package-lock.json"
      - run: sudo apt-get update && sudo apt-get install -y redis-server lua-check supervisor
      - run: .ci/run
      - run: npm run test:released
