name: Test tools
description: Installs what the tests cannot install themselves and restores the earlier releases, in a Debian container that runs as root.

runs:
  using: composite
  steps:
    - uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
    - uses: actions/setup-go@v5
      with:
        go-version: stable
        cache: false
    - shell: bash
      run: |
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        apt-get update
        apt-get install --yes --no-install-recommends systemd python3-venv
    - uses: actions/cache@v4
      with:
        path: ~/.cache/xylem/releases
        key: releases-${{ runner.arch }}-${{ hashFiles('tools/compatibility/releases.json', 'libs/testing/testkit/src/releases.ts') }}
    # Only the first job to finish saves the cache, so every job completes it.
    - shell: bash
      run: node tools/launcher.mjs tools/build-releases.ts
