name: Long tests

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      stages: ${{ steps.list.outputs.stages }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - id: list
        run: |
          stages=$(python3 -m tools.pipeline test-long-stages)
          echo "stages=$stages" >> "$GITHUB_OUTPUT"

  # Together, the stages take longer than one job may run.
  test:
    needs: list
    strategy:
      fail-fast: false
      matrix:
        stage: ${{ fromJSON(needs.list.outputs.stages) }}
    uses: ./.github/workflows/tests.yaml
    with:
      target: test-long
      stage: ${{ matrix.stage }}
