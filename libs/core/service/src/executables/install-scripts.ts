/** Generates the install scripts that releases publish and root proxies serve. Each pins the files that it accepts. */
import { LIBATOMIC_REMEDY } from './platforms.ts';
import type { ExecutablePlatform } from './platforms.ts';

interface InstallableFile {
  readonly platform: ExecutablePlatform;
  readonly version: string;
  /** The scripts download `<release URL>/<version>/<name>`, and decompress it if the name ends in `.gz`. */
  readonly file: { readonly name: string; readonly sha256: string };
}

interface InstallScriptOptions {
  /** The release URL to use if the user passes none. It must not contain quotes. */
  readonly url?: string | undefined;
  /** Whether to accept any TLS certificate, as a root proxy's may be self-signed. The hash is verified regardless. */
  readonly acceptsAnyCertificate?: boolean;
}

/** Returns the scripts by file name: install.sh for Linux and macOS, and install.ps1 for Windows. */
export function renderInstallScripts(
  files: readonly InstallableFile[],
  options: InstallScriptOptions = {},
): Readonly<Record<'install.sh' | 'install.ps1', string>> {
  const windows = files.find(({ platform }) => platform === 'win-x64');
  const others = files.filter((file) => file !== windows);
  return { 'install.sh': renderShellScript(others, options), 'install.ps1': renderPowerShellScript(windows, options) };
}

function renderShellScript(files: readonly InstallableFile[], options: InstallScriptOptions): string {
  const cases = files.map(
    ({ platform, version, file }) => `  ${platform}) version=${version} file=${file.name} hash=${file.sha256} ;;\n`,
  );
  const [curl, wget] = options.acceptsAnyCertificate === true ? [' -k', ' --no-check-certificate'] : ['', ''];
  return `#!/bin/sh
# Installs the Xylem executable on Linux or macOS. Usage: sh install.sh <release URL> [directory, default /usr/local/bin]
set -eu
releases='${options.url ?? ''}'
releases=\${1:-$releases} directory=\${2:-/usr/local/bin}

fail() {
  echo "install.sh: $1" >&2
  exit 1
}

[ -n "$releases" ] || fail 'missing release URL; usage: sh install.sh https://example.com/xylem'
case "$(uname -s)-$(uname -m)" in
  Linux-x86_64) platform=linux-x64 ;;
  Linux-aarch64) platform=linux-arm64 ;;
  Darwin-arm64) platform=darwin-arm64 ;;
  # A shell that runs under Rosetta reports x86_64 on Apple silicon.
  Darwin-x86_64) if [ "$(sysctl -n hw.optional.arm64 2>/dev/null)" = 1 ]; then platform=darwin-arm64; else platform=darwin-x64; fi ;;
  MINGW* | MSYS* | CYGWIN*) fail 'this script is for Linux and macOS; on Windows, run install.ps1 in PowerShell' ;;
  *) fail "unsupported platform $(uname -s) $(uname -m); install the npm package instead, which needs Node.js" ;;
esac
case $platform in
${cases.join('')}  *) fail "$releases has no executable for $platform; ask its administrator to add one, or install the npm package" ;;
esac
case $platform in
  darwin-*) requirement='macOS 13.5 or newer' ;;
  *) requirement='glibc 2.28 or newer, libstdc++ and libatomic' ;;
esac
case $directory in
  /*) ;;
  *) directory=$PWD/$directory ;;
esac
# A new Mac has no /usr/local/bin.
staging=$(mkdir -p "$directory" && mktemp -d "$directory/.xylem-XXXXXX") ||
  fail "cannot write to $directory; run this as root, or pass another directory after the URL"
trap 'rm -rf "$staging"' EXIT
trap 'exit 1' HUP INT TERM

# GitHub names a release's directory after its tag, such as v1.2.0.
case $releases in
  */download/v) url=$releases$version/$file ;;
  *) url=\${releases%/}/$version/$file ;;
esac
download=$staging/download
if command -v curl >/dev/null; then
  curl -gfsSL${curl} --connect-timeout 30 --speed-limit 1 --speed-time 60 -o "$download" "$url"
else
  wget -q${wget} -T 60 -O "$download" "$url"
fi || fail "cannot download $url; check the release URL and the network connection"
actual=$(if command -v sha256sum >/dev/null; then sha256sum; else shasum -a 256; fi <"$download")
[ "\${actual%% *}" = "$hash" ] || fail "$url does not match the release: its SHA-256 differs; nothing was installed"
case $file in
  *.gz) gunzip <"$download" >"$staging/xylem" ;;
  *) mv "$download" "$staging/xylem" ;;
esac
chmod 755 "$staging/xylem"
errors=$("$staging/xylem" --version 2>&1 >/dev/null) || case $errors in
  *libatomic.so.1*) fail 'the executable cannot load libatomic.so.1; ${LIBATOMIC_REMEDY}, and run this again; nothing was installed' ;;
  *) fail "the executable does not run on this machine\${errors:+ ($errors)}; it requires $requirement; nothing was installed" ;;
esac
# Renaming gives the file a new inode. macOS caches signatures by inode, and kills a file that was overwritten in place.
mv -f "$staging/xylem" "$directory/xylem"
echo "$(cd "$directory" && pwd)/xylem is version $version; to get started, run: xylem --help"
`;
}

/** Adds `$Directory` to the PATH of the user and of the current session. */
const ADD_TO_PATH = `    # The registry is edited directly, because .NET would expand the variables in the other entries.
    $key = [Microsoft.Win32.Registry]::CurrentUser.CreateSubKey('Environment')
    $entries = @($key.GetValue('Path', '', 'DoNotExpandEnvironmentNames') -split ';' | Where-Object { $_ })
    if ($entries -notcontains $Directory) {
      $key.SetValue('Path', (($entries + $Directory) -join ';'), 'ExpandString')
      # Changing any variable through .NET makes Explorer reload the environment for new terminals.
      [Environment]::SetEnvironmentVariable('XylemInstaller', '1', 'User')
      [Environment]::SetEnvironmentVariable('XylemInstaller', [NullString]::Value, 'User')
    }
    $key.Close()
    if (($env:Path -split ';') -notcontains $Directory) { $env:Path += ";$Directory" }`;

/** Installs `$executable` at `$target`. */
const REPLACE_EXECUTABLE = `  # Windows can rename a running executable, but cannot replace or delete it. A later run deletes the old file.
  $previous = "$target.$([IO.Path]::GetRandomFileName()).old"
  if (Test-Path -LiteralPath $target) { [IO.File]::Move($target, $previous) }
  try { [IO.File]::Move($executable, $target) } catch {
    if (Test-Path -LiteralPath $previous) { [IO.File]::Move($previous, $target) }
    throw
  }
  Get-ChildItem -LiteralPath $Directory -Filter 'xylem.exe.*.old' | Remove-Item -ErrorAction SilentlyContinue`;

/** The script is ASCII and avoids newer syntax, so that it runs in Windows PowerShell 5.1. */
function renderPowerShellScript(executable: InstallableFile | undefined, options: InstallScriptOptions): string {
  // Invoke-WebRequest uses the system's proxy settings, but in PowerShell 5.1 it cannot skip certificate checks.
  const download =
    options.acceptsAnyCertificate === true
      ? `curl.exe -gfsSLk --connect-timeout 30 --speed-limit 1 --speed-time 60 -o $download $source
    if ($LASTEXITCODE -ne 0) { throw "curl.exe exited with status $LASTEXITCODE" }`
      : `$response = Invoke-WebRequest -UseBasicParsing -TimeoutSec 900 -Uri $source
    [IO.File]::WriteAllBytes($download, $response.RawContentStream.ToArray())`;
  return `# Installs the Xylem executable on Windows. Usage: .\\install.ps1 <release URL> [directory]
# The default directory is %LOCALAPPDATA%\\Programs\\Xylem. It is added to your PATH; another directory is not.
param([string] $Url, [string] $Directory)
if (-not $Url) { $Url = '${options.url ?? ''}' }
$ErrorActionPreference = 'Stop'
$ProgressPreference = 'SilentlyContinue'
$version = '${executable?.version ?? ''}'
$file = '${executable?.file.name ?? ''}'
$hash = '${executable?.file.sha256 ?? ''}'

if (-not $Url) { throw 'install.ps1: missing release URL; usage: .\\install.ps1 https://example.com/xylem' }
if (-not $file) { throw "install.ps1: $Url has no executable for win-x64; ask its administrator to add one, or install the npm package" }
$isDefaultDirectory = -not $Directory
if ($isDefaultDirectory) { $Directory = Join-Path $env:LOCALAPPDATA 'Programs\\Xylem' }
$Directory = $ExecutionContext.SessionState.Path.GetUnresolvedProviderPathFromPSPath($Directory)
$target = [IO.Path]::Combine($Directory, 'xylem.exe')
$staging = [IO.Path]::Combine($Directory, ".xylem-$([IO.Path]::GetRandomFileName())")
try { $null = [IO.Directory]::CreateDirectory($staging) } catch {
  throw "install.ps1: cannot write to $Directory; run this as an administrator, or pass another directory after the URL"
}
try {
  $source = "$($Url.TrimEnd('/'))/$version/$file".Replace("/download/v/$version/", "/download/v$version/")
  $download = [IO.Path]::Combine($staging, 'download')
  try {
    ${download}
  } catch {
    throw "install.ps1: cannot download $source ($($_.Exception.Message)); check the release URL and the network connection"
  }
  if ((Get-FileHash -Algorithm SHA256 -LiteralPath $download).Hash -ne $hash) {
    throw "install.ps1: $source does not match the release: its SHA-256 differs; nothing was installed"
  }
  if ($file.EndsWith('.gz')) {
    $reader = [IO.Compression.GZipStream]::new([IO.File]::OpenRead($download), [IO.Compression.CompressionMode]::Decompress)
    $download = "$download.unpacked"
    $writer = [IO.File]::Create($download)
    try { $reader.CopyTo($writer) } finally { $writer.Dispose(); $reader.Dispose() }
  }
  $executable = [IO.Path]::Combine($staging, 'xylem.exe')
  Rename-Item -LiteralPath $download -NewName 'xylem.exe'
  $runs = $false
  try { $runs = (& $executable --version) -and $LASTEXITCODE -eq 0 } catch { Write-Warning $_.Exception.Message }
  if (-not $runs) {
    throw 'install.ps1: the executable does not run on this machine; it requires 64-bit Windows 10 or newer; nothing was installed'
  }
${REPLACE_EXECUTABLE}
  if ($isDefaultDirectory) {
${ADD_TO_PATH}
  }
  "$target is version $version; to get started, run: xylem --help"
} finally {
  Remove-Item -LiteralPath $staging -Recurse -Force -ErrorAction SilentlyContinue
}
`;
}
