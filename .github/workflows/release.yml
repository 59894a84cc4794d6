# Publishes the release whose tag was pushed. See docs/internals/releasing.md.
name: Release

on:
  push:
    tags: ['v[0-9]+.[0-9]+.[0-9]+']

permissions:
  contents: read

jobs:
  # This job runs the code of dependencies, so it can neither sign nor publish.
  build:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    container: node:26-bookworm
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - name: Check that the tag names the version in package.json
        run: test "$GITHUB_REF_NAME" = "v$(node -p 'require("./package.json").version')"
      - run: apt-get update && apt-get install --yes --no-install-recommends fakeroot qemu-user-static rpm
      - run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          source="$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
          npm run package -- --source "$source" --url "$source/releases/download/v" --image "ghcr.io/$GITHUB_REPOSITORY"
          # The executables are published only in compressed form.
          rm dist/xylem-linux-* dist/xylem-darwin-* dist/xylem-win-*
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: release
          path: dist
          retention-days: 3

  publish:
    needs: build
    runs-on: ubuntu-latest
    timeout-minutes: 20
    permissions:
      contents: write
      packages: write
      id-token: write
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: release
          path: dist
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          environment-name: release
          create-args: cosign=3.0.4 kubernetes-helm=4.2.0
      - run: sudo apt-get update && sudo apt-get install --yes --no-install-recommends skopeo
      - name: Sign and publish
        # A login shell activates the environment of micromamba.
        shell: bash -el {0}
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          bash tools/shipping/publish.sh dist
          gh release create "$GITHUB_REF_NAME" dist/* --verify-tag --title "Xylem ${GITHUB_REF_NAME#v}" \
            --notes "See the [changelog]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md)."
