# Builds the release on Linux, as maintainers do, then installs and runs it on macOS and Windows.
# Also runs `npm test` there.
name: macOS and Windows

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

env:
  # Each job serves the release to itself at this address, so the installers run unchanged.
  RELEASE_URL: http://127.0.0.1:8123

jobs:
  package:
    runs-on: ubuntu-latest
    timeout-minutes: 20
    outputs:
      version: ${{ steps.package.outputs.version }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - id: package
        run: |
          npm run package -- darwin-arm64 darwin-x64 win-x64 --url "$RELEASE_URL"
          rm dist/xylem-darwin-* dist/xylem-win-*
          echo "version=$(node -p 'require("./package.json").version')" >>"$GITHUB_OUTPUT"
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: release
          path: dist
          retention-days: 3

  macos:
    needs: package
    strategy:
      fail-fast: false
      matrix:
        runner: [macos-15, macos-15-intel]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    env:
      VERSION: ${{ needs.package.outputs.version }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/setup-node@820762786026740c76f36085b0efc47a31fe5020 # v7.0.0
        with:
          node-version: 26
          check-latest: true
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: release
          path: ${{ runner.temp }}/releases/${{ env.VERSION }}
      - name: Serve the release
        run: |
          python3 -m http.server 8123 --bind 127.0.0.1 --directory "$RUNNER_TEMP/releases" >/dev/null 2>&1 &
          curl -fsS --retry 30 --retry-delay 1 --retry-connrefused -o /dev/null "$RELEASE_URL/$VERSION/SHA256SUMS"
      - name: Install with install.sh and verify the signature
        run: |
          sh "$RUNNER_TEMP/releases/$VERSION/install.sh" "$RELEASE_URL" "$RUNNER_TEMP/bin"
          codesign --verify --strict --verbose=2 "$RUNNER_TEMP/bin/xylem"
          test "$("$RUNNER_TEMP/bin/xylem" --version)" = "$VERSION"
      - name: Install with Homebrew
        run: |
          brew tap-new --no-git xylem/ci
          cp "$RUNNER_TEMP/releases/$VERSION/xylem.rb" "$(brew --repository xylem/ci)/Formula/"
          brew install xylem/ci/xylem
          brew test xylem/ci/xylem
          brew uninstall xylem/ci/xylem
      - name: Install with npm
        run: |
          npm install --global "$RUNNER_TEMP/releases/$VERSION/xylem-$VERSION.tgz"
          xylem --help
          xylem leaf-agent --help
      - name: Run a deployment with the executable
        run: SHIPPED_XYLEM="$RUNNER_TEMP/bin/xylem" npm start -- --check

  windows:
    needs: package
    runs-on: windows-2025
    timeout-minutes: 30
    env:
      VERSION: ${{ needs.package.outputs.version }}
    steps:
      - uses: actions/setup-node@820762786026740c76f36085b0efc47a31fe5020 # v7.0.0
        with:
          node-version: 26
          check-latest: true
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: release
          path: releases/${{ env.VERSION }}
      - name: Serve the release
        run: |
          Start-Process python -ArgumentList '-m http.server 8123 --bind 127.0.0.1 --directory releases' -WindowStyle Hidden
          curl.exe -fsS --retry 30 --retry-delay 1 --retry-connrefused "$env:RELEASE_URL/$env:VERSION/SHA256SUMS"
      - name: Install with install.ps1 in Windows PowerShell 5.1
        shell: powershell
        run: |
          & "releases\$env:VERSION\install.ps1"
          if ((xylem --version) -ne $env:VERSION) { throw 'wrong version' }
          if ([Environment]::GetEnvironmentVariable('Path', 'User') -notlike '*\Programs\Xylem*') { throw 'not in PATH' }
          xylem --help
      - name: Install again in PowerShell 7, while the executable runs
        run: |
          $xylem = "$env:LOCALAPPDATA\Programs\Xylem\xylem.exe"
          $running = Start-Process $xylem -ArgumentList 'join' -PassThru
          & "releases\$env:VERSION\install.ps1"
          $running | Stop-Process -ErrorAction SilentlyContinue
          & $xylem leaf-agent --help
      - name: Install with Scoop
        run: |
          Invoke-WebRequest https://get.scoop.sh -OutFile install-scoop.ps1
          ./install-scoop.ps1 -RunAsAdmin
          scoop install "$env:RELEASE_URL/$env:VERSION/xylem.json"
          if ((& "$env:USERPROFILE\scoop\shims\xylem.exe" --version) -ne $env:VERSION) { throw 'wrong version' }
      - name: Install with npm
        run: |
          $PSNativeCommandUseErrorActionPreference = $true
          npm install --global "./releases/$env:VERSION/xylem-$env:VERSION.tgz"
          xylem.cmd --help
          xylem.cmd leaf-agent --help

  test:
    strategy:
      fail-fast: false
      matrix:
        runner: [macos-15, macos-15-intel, windows-2025]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/setup-node@820762786026740c76f36085b0efc47a31fe5020 # v7.0.0
        with:
          node-version: 26
          check-latest: true
      - if: runner.os == 'macOS'
        run: |
          brew install ansible etcd haproxy rsync
          sudo ifconfig lo0 alias 127.0.0.2
          npm test
      # The scripts in package.json need a POSIX shell. tools/testing/selection.ts lists what runs on Windows.
      - if: runner.os == 'Windows'
        run: npm ci && node tools/test.ts
