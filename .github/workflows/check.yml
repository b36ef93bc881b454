name: Check

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    name: Node ${{ matrix.node }}, ioredis ${{ matrix.ioredis }}
    runs-on: ubuntu-latest
    # Above the limits in .ci/run, with time for the last step.
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        node: [20, 22, 24, 26]
        ioredis: [5, 6]
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: ${{ matrix.node }}
          cache: npm
          cache-dependency-path: "**/package-lock.json"
      - run: sudo apt-get update && sudo apt-get install -y redis-server lua-check
      - run: .ci/run
        env:
          IOREDIS: ${{ matrix.ioredis }}
      # What of the edition for Effect 3 is not in `.ci/run`.
      - run: npm run test:effect3 -- --project rest --project faults
        env:
          CI: true
          IOREDIS: ${{ matrix.ioredis }}
