name: Release

# `git tag v4.1.0 && git push origin v4.1.0` publishes each package whose version npm does not have yet.
on:
  push:
    tags: ["v*"]

permissions:
  contents: read

concurrency: release

jobs:
  publish:
    runs-on: ubuntu-latest
    # Above the limits in .ci/run.
    timeout-minutes: 90
    environment: npm
    permissions:
      contents: read
      # Signs where the packages come from.
      id-token: write
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 24
      - run: sudo apt-get update && sudo apt-get install -y redis-server lua-check
      - run: npm ci
      - run: .ci/run
      # Fails when an address or a section of the changelog is missing.
      - run: npm run build -- --release
      - run: |
          npm config set "$(npm config get registry | cut -d: -f2-):_authToken" '${NODE_AUTH_TOKEN}'
      # Effect 4 first: npm makes the first version of all `latest`, whatever its tag.
      - run: |
          for package in ./dist/effect4 ./dist/effect3 ./dist/cli; do
            name=$(node -p "require('$package/package.json').name")
            version=$(node -p "require('$package/package.json').version")
            if npm view "$name" versions --json | grep -qF "\"$version\""; then
              echo "$name $version is published"
            else
              npm publish "$package" --provenance --access public
            fi
          done
        env:
          NODE_AUTH_TOKEN: ${{ secrets.NPM_TOKEN }}
