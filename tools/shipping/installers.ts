/** Generates the files that install a release: the install scripts, a Homebrew formula and a Scoop manifest. */
import { hash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';

import {
  EXECUTABLE_PLATFORMS,
  LIBATOMIC_REMEDY,
  releaseFileName,
  renderInstallScripts,
} from '@xylem/service/executables';
import type { ExecutablePlatform } from '@xylem/service/executables';

import type { ReleaseArtifacts } from './packages.ts';

/** Stands in for the release URL in the formula and the manifest, which cannot take it as an argument. */
export const PLACEHOLDER_URL = 'https://example.com/xylem';
const DESCRIPTION = 'Reach servers behind firewalls through reverse tunnels';
const LICENSE = 'Apache-2.0';

interface Download {
  readonly name: string;
  readonly url: string;
  readonly sha256: string;
}

type FindDownload = (platform: ExecutablePlatform, extension: '.gz' | '.zip') => Download | undefined;

/** Validates a release URL and removes its trailing slash. The result is safe between quotes in sh, PowerShell and Ruby. */
export function parseReleaseUrl(text: string): string {
  if (!/^https?:\/\/[\w.:[\]-]+(\/[\w.~%+/-]*)?$/.test(text) || !URL.canParse(text))
    throw new Error(`Invalid release URL ${JSON.stringify(text)}; use a plain URL such as ${PLACEHOLDER_URL}.`);
  return text.replace(/\/+$/, '');
}

/**
 * Writes the installers for the platforms that `artifacts` cover, and returns their paths. Each accepts only files with
 * the hashes of `artifacts`, which must be published at `<url>/<version>/`, or on GitHub at `.../download/v<version>/`.
 */
export function writeInstallers(
  { version, directory }: ReleaseArtifacts,
  artifacts: readonly string[],
  url?: string,
): readonly string[] {
  const base = url ?? PLACEHOLDER_URL;
  const homepage = base.replace(/\/download\/v$/, '');
  const find: FindDownload = (platform, extension) => {
    const name = releaseFileName(version, platform, extension);
    const path = artifacts.find((artifact) => basename(artifact) === name);
    if (path === undefined) return undefined;
    return {
      name,
      url: `${base}${base.endsWith('/download/v') ? '' : '/'}${version}/${name}`,
      sha256: hash('sha256', readFileSync(path)),
    };
  };
  const files = EXECUTABLE_PLATFORMS.flatMap((platform) => {
    const file = find(platform, '.gz');
    return file === undefined ? [] : [{ platform, version, file }];
  });
  const texts = {
    ...renderInstallScripts(files, { url }),
    'xylem.rb': renderFormula(version, homepage, find),
    'xylem.json': renderScoopManifest(version, homepage, find('win-x64', '.zip')),
  };
  return Object.entries(texts).flatMap(([name, text]) => {
    if (text === undefined) return [];
    writeFileSync(join(directory, name), text);
    return [join(directory, name)];
  });
}

/** See https://docs.brew.sh/Formula-Cookbook. */
function renderFormula(version: string, homepage: string, find: FindDownload): string | undefined {
  const source = (block: string, platform: ExecutablePlatform): string => {
    const file = find(platform, '.gz');
    return file === undefined
      ? ''
      : `    ${block} do\n      url "${file.url}"\n      sha256 "${file.sha256}"\n    end\n`;
  };
  const macos = source('on_arm', 'darwin-arm64') + source('on_intel', 'darwin-x64');
  const linux = source('on_arm', 'linux-arm64') + source('on_intel', 'linux-x64');
  if (macos === '' && linux === '') return undefined;
  const blocks = [
    macos && `  on_macos do\n    depends_on macos: :ventura\n\n${macos}  end\n\n`,
    linux && `  on_linux do\n${linux}  end\n\n`,
  ];
  return `class Xylem < Formula
  desc "${DESCRIPTION}"
  homepage "${homepage}"
  version "${version}"
  license "${LICENSE}"

${blocks.join('')}  def install
    bin.install Dir["xylem-*"].fetch(0) => "xylem"
    chmod 0755, bin/"xylem"
    # The executable loads the libraries of the system, not those of Homebrew.
    return if OS.mac? || quiet_system(bin/"xylem", "--version")

    odie "xylem does not start; it needs glibc 2.28 and libatomic.so.1: ${LIBATOMIC_REMEDY}"
  end

  test do
    assert_equal version.to_s, shell_output("#{bin}/xylem --version").strip
  end
end
`;
}

/** See https://github.com/ScoopInstaller/Scoop/wiki/App-Manifests. */
function renderScoopManifest(version: string, homepage: string, zip: Download | undefined): string | undefined {
  if (zip === undefined) return undefined;
  const architecture = { '64bit': { url: zip.url, hash: zip.sha256 } };
  const manifest = { version, description: DESCRIPTION, homepage, license: LICENSE, architecture, bin: 'xylem.exe' };
  return `${JSON.stringify(manifest, undefined, 4)}\n`;
}
