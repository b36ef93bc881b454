name: Release

# `git tag v4.1.0 && git push origin v4.1.0` publishes each package whose version npm does not have yet.
on:
  push:
    tags: ["v*"]

permissions:
  contents: read

concurrency: release

jobs:
  build:
    runs-on: ubuntu-latest
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 24
      - run: npm run release:check -- "$GITHUB_REF_NAME"
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: dist
          if-no-files-found: error

  test:
    needs: build
    uses: ./.github/workflows/check.yml

  # Only this job has the token, so it installs no packages.
  publish:
    needs: [build, test]
    runs-on: ubuntu-latest
    timeout-minutes: 10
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
      - uses: actions/download-artifact@v4
        with:
          name: dist
          path: dist
      - run: |
          npm config set "$(npm config get registry | cut -d: -f2-):_authToken" "\${NODE_AUTH_TOKEN}"
      - run: node scripts/release.mjs "$GITHUB_REF_NAME" --publish
        env:
          NODE_AUTH_TOKEN: ${{ secrets.NPM_TOKEN }}
