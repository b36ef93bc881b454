name: Newest peers

# Users install the newest Effect and Redis clients, whatever the lockfiles say. A failure here means that a new release
# of one of them needs attention.
on:
  schedule:
    - cron: "17 4 * * 1,4"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v4
      - run: git fetch --depth=1 origin "$(grep -oE '[0-9a-f]{40}' test/released/previous.ts)"
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - run: sudo apt-get update && sudo apt-get install -y redis-server lua-check supervisor haproxy
      - name: Update the lockfiles
        run: |
          npm pkg set 'devDependencies.@effect/platform-node-shared=^4' 'devDependencies.@effect/sql-pglite=^4' 'devDependencies.@effect/ai-openai-compat=^4'
          npm update --package-lock-only --ignore-scripts effect @effect/ai-openai-compat @effect/platform-node-shared @effect/sql-pglite @effect/vitest ioredis ioredis5
          (cd effect3 && npm update --package-lock-only effect @effect/platform @effect/vitest)
          cd test/system/clients/packages
          npm pkg set 'dependencies.@effect/platform-node=^4' 'dependencies.@effect/platform-node-shared=^4' 'dependencies.@effect/sql-pg=^4'
          npm update --package-lock-only
      - run: git diff -- '*package-lock.json'
      - run: .ci/run && .ci/run extended
        env:
          # For what test/package installs without a lockfile.
          NEWEST: 1
