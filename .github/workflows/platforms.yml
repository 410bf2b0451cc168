# Runs the portable wheel of the calling workflow on real macOS, Windows and Alpine.
# No node runs there, so these jobs make no call. Tests/System/packaging/platforms.py makes calls in Wine and qemu.
name: Platforms

on:
  workflow_call:
    inputs:
      artifact:
        description: The artifact that has the wheel.
        required: true
        type: string

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  desktop:
    strategy:
      fail-fast: false
      matrix:
        runner: [macos-15, windows-2025]
        python: ["3.11", "3.14"]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
          sparse-checkout: |
            python/tests
            Tests/System
      - uses: actions/download-artifact@v8
        with:
          name: ${{ inputs.artifact }}
          path: release
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
      - run: python -m pip install "$(echo release/posthouse-*-any.whl)[mcp]"
      - run: posthouse-mcp --help
      - run: python -P Tests/System/packaging/without_node.py
      - run: python -P python/tests/test_system.py

  alpine:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          name: ${{ inputs.artifact }}
          path: release
      - run: >
          docker run --rm --volume "$PWD:/src:ro" --workdir /src python:3-alpine
          sh -c 'pip install release/posthouse-*-any.whl && python -P Tests/System/packaging/without_node.py'
