/**
 * `npm run release -- 1.2.0` commits the new version and its CHANGELOG.md section, tags it v1.2.0, and builds the
 * artifacts and checksums in dist/. It rejects a version that is incompatible with the last release, and a commit on
 * which the extended tests have not passed. It does not publish anything. `--url <URL>` tells the installers where the release will be published.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { parseArgs } from 'node:util';

import { STORE_FORMAT } from '@xylem/store';
import { readReleases, RELEASES_FILE } from '@xylem/testkit/releases';

import { runChild } from './launcher/child.mjs';
import { PINNED_NODE } from './launcher/pinned.mjs';
import { releaseChangelog } from './shipping/changelog.ts';
import { parseReleaseUrl } from './shipping/installers.ts';
import { assertNewerVersion } from './shipping/release-order.ts';
import { run } from './shipping/run.ts';
import { assertExtendedTestsPassed } from './testing/passed-commits.ts';

const root = dirname(import.meta.dirname);
const CHANGELOG = join(root, 'CHANGELOG.md');
/** Git pathspecs of the files other than package.json that contain the version. */
const VERSIONED_FILES = [
  'libs/core/service/src/version.ts',
  'docs/operate/install.md',
  'docs/getting-started.md',
  'docs/operate/administration.md',
  'deploy/charts/*/Chart.yaml',
];

async function release(version: string, url: string | undefined): Promise<void> {
  if (!/^\d+\.\d+\.\d+$/.test(version))
    throw new Error('Usage: npm run release -- 1.2.0 [--url https://example.com/xylem]');
  const packageArgs = url === undefined ? [] : ['--', '--url', parseReleaseUrl(url)];
  if (git('status', '--porcelain') !== '')
    throw new Error('The working tree has uncommitted changes. Commit or stash them first.');
  if (git('tag', '--list', `v${version}`) !== '') throw new Error(`v${version} is already released.`);
  assertNewerVersion(version, readReleases(root));
  assertExtendedTestsPassed(root);
  try {
    const day = new Date().toISOString().slice(0, 10);
    writeFileSync(CHANGELOG, releaseChangelog(readFileSync(CHANGELOG, 'utf8'), version, day));
    setVersion(version);
    for (const [step = '', ...args] of [['package', ...packageArgs], ['versions']])
      if ((await runChild('npm', ['--prefix', root, 'run', step, ...args], process.env)) !== 0)
        throw new Error(`Release aborted: npm run ${step} failed.`);
    addToReleases(version);
  } catch (error) {
    git('add', '--all');
    git('reset', '--hard', '--quiet');
    throw error;
  }
  git('add', '--all');
  git('commit', '--quiet', '--message', `release: ${version}`);
  git('tag', '--annotate', '--message', `Xylem ${version}`, `v${version}`);
  console.log(`v${version} is tagged. To publish it, run git push --follow-tags; see docs/internals/releasing.md.`);
}

function git(...args: readonly string[]): string {
  return run(['git', ...args], 'git', root).trim();
}

/** Adds the release to the list that the compatibility suite tests against. */
function addToReleases(version: string): void {
  const node = PINNED_NODE.get('linux-x64')?.version;
  const releases = [...readReleases(root), { name: version, ref: `v${version}`, format: STORE_FORMAT, node }];
  writeFileSync(join(root, RELEASES_FILE), `${JSON.stringify(releases, null, 2)}\n`);
  run([join(root, 'node_modules', '.bin', 'oxfmt'), RELEASES_FILE], 'npm', root);
}

function setVersion(version: string): void {
  const { version: before } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as {
    readonly version: string;
  };
  run(['npm', 'version', version, '--no-git-tag-version', '--allow-same-version'], 'npm', root);
  const old = new RegExp(`(?<![\\d.])${before.replaceAll('.', '\\.')}(?![\\d.]\\d)`, 'g');
  for (const file of git('ls-files', ...VERSIONED_FILES).split('\n')) {
    const path = join(root, file);
    writeFileSync(path, readFileSync(path, 'utf8').replace(old, version));
  }
}

try {
  const { values, positionals } = parseArgs({ allowPositionals: true, options: { url: { type: 'string' } } });
  await release(positionals[0] ?? '', values.url);
} catch (error) {
  console.error(error instanceof Error ? error.message : error);
  process.exitCode = 1;
}
