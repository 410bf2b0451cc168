name: Test

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
        system: [bookworm, noble]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    container:
      image: swift:6.3-${{ matrix.system }}
      # The tests make namespaces and loop devices, leave orphans to process 1, and store data outside the overlay file system.
      options: --privileged --init --volume /dev:/dev --volume /tmp
    steps:
      - uses: actions/checkout@v6
        with:
          # The tests of compatibility read released commits.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare
      # .ci/run would run these rows on the optimised build. Here they run as they do for a contributor.
      - run: make test
      - run: .ci/run

  beds:
    name: Windows in Wine, arm64 in qemu, Deno and Bun
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: swift:6.3-bookworm
      options: --privileged --init --volume /dev:/dev --volume /tmp
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: make release
      - uses: actions/upload-artifact@v7
        with:
          name: portable-wheel
          path: build/release/posthouse-*-any.whl
          if-no-files-found: error
          overwrite: true
      - run: ops/dev/test platforms platform-channels wheel-choice windows-python
        env:
          POSTHOUSE_RELEASE: build/release

  platforms:
    needs: beds
    uses: ./.github/workflows/platforms.yml
    with:
      artifact: portable-wheel
