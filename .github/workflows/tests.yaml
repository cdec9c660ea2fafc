name: Tests

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      target:
        description: The target of the Makefile
        type: string
        required: true
      stage:
        description: The stage of test-long
        type: string
        default: ""

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    env:
      TARGET: ${{ inputs.target || 'test-all' }}
      STAGES: ${{ inputs.stage }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          fetch-depth: 0 # the upgrade tests take the earlier releases from the history
      # The testbed builds a Debian image, and the runner has only Ubuntu's keys.
      - run: sudo tools/install-debian-packages debian-archive-keyring
      - run: sudo --preserve-env=CI,STAGES make "$TARGET"
      - if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: logs-${{ env.STAGES || env.TARGET }}
          path: build/log
