name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/tests.yaml
    with:
      target: test-all

  test-long:
    uses: ./.github/workflows/long.yaml

  release:
    needs: [test, test-long]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Set the registry and the version
        run: |
          echo "REGISTRY=ghcr.io/${GITHUB_REPOSITORY_OWNER,,}" >> "$GITHUB_ENV"
          echo "VERSION=${GITHUB_REF_NAME#v}" >> "$GITHUB_ENV"
      - name: Check that the tag is the project's version
        run: grep --fixed-strings --line-regexp "version = \"$VERSION\"" pyproject.toml
      - run: sudo make release REGISTRY="$REGISTRY"
      - name: Push the image and the chart, and draft the release
        working-directory: build/release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          skopeo login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
          skopeo copy --all "oci-archive:sharedlogkv-$VERSION.oci.tar" "docker://$REGISTRY/sharedlogkv:$VERSION"
          helm push "sharedlogkv-$VERSION.tgz" "oci://$REGISTRY/charts"
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --generate-notes ./*
