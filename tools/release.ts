/**
 * `npm run release -- 1.2.0` commits the new version and its CHANGELOG.md section, tags it v1.2.0, and builds the
 * artifacts and checksums in dist/. It rejects a version that is incompatible with the last release.
 * It does not publish anything.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

import { STORE_FORMAT } from '@xylem/store';
import { readReleases, RELEASES_FILE } from '@xylem/testkit/releases';

import { runChild } from './launcher/child.mjs';
import { run } from './shipping/run.ts';

const root = dirname(import.meta.dirname);
const CHANGELOG = join(root, 'CHANGELOG.md');
/** Git pathspecs of the files other than package.json that contain the version. */
const NAMING = ['libs/service/src/version.ts', 'docs/operate/install.md', 'deploy/charts/*/Chart.yaml'];
/** Commit subject prefixes for internal changes, which are left out of the changelog. */
const INSIDE = /^(tests?|tools|docs|sim|bench|lint|comments|less)\b/;

async function release(version: string): Promise<void> {
  if (!/^\d+\.\d+\.\d+$/.test(version)) throw new Error('Say which version: npm run release -- 1.2.0');
  if (git('status', '--porcelain') !== '')
    throw new Error('Commit or stash what is not committed yet, and start again.');
  if (git('tag', '--list', `v${version}`) !== '') throw new Error(`v${version} is released already.`);
  try {
    writeChangelog(version);
    nameVersion(version);
    for (const step of ['package', 'versions'])
      if ((await runChild('npm', ['--prefix', root, 'run', step], process.env)) !== 0)
        throw new Error(`Nothing is released: npm run ${step} failed.`);
    addToReleases(version);
  } catch (error) {
    git('add', '--all');
    git('reset', '--hard', '--quiet');
    throw error;
  }
  git('add', '--all');
  git('commit', '--quiet', '--message', `release: ${version}`);
  git('tag', '--annotate', '--message', `Xylem ${version}`, `v${version}`);
  console.log(`v${version} is tagged. To publish it: git push --follow-tags, and dist/ to <releases>/${version}/`);
}

function git(...args: readonly string[]): string {
  return run(['git', ...args], 'git', root).trim();
}

/** Prepends a changelog section with the subjects of the user-visible commits since the last release. */
function writeChangelog(version: string): void {
  const last = readReleases(root).at(-1)?.ref;
  const subjects = last === undefined ? ['the first release'] : git('log', '--format=%s', `${last}..`).split('\n');
  const news = subjects.filter((subject) => !INSIDE.test(subject)).map((subject) => `- ${subject}\n`);
  const [title = '# Changes\n', ...older] = existsSync(CHANGELOG)
    ? readFileSync(CHANGELOG, 'utf8').split(/^(?=## )/m)
    : [];
  const day = new Date().toISOString().slice(0, 10);
  writeFileSync(
    CHANGELOG,
    `${title.trim()}\n\n## ${version}, ${day}\n\n${news.join('')}\n${older.join('')}`.replace(/\n+$/, '\n'),
  );
}

/** Adds the release to the list that the compatibility suite tests against. */
function addToReleases(version: string): void {
  const releases = [...readReleases(root), { name: version, ref: `v${version}`, format: STORE_FORMAT }];
  writeFileSync(join(root, RELEASES_FILE), `${JSON.stringify(releases, null, 2)}\n`);
  run([join(root, 'node_modules', '.bin', 'oxfmt'), RELEASES_FILE], 'npm', root);
}

function nameVersion(version: string): void {
  const { version: before } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as {
    readonly version: string;
  };
  run(['npm', 'version', version, '--no-git-tag-version', '--allow-same-version'], 'npm', root);
  const old = new RegExp(`(?<![\\d.])${before.replaceAll('.', '\\.')}(?![\\d.]\\d)`, 'g');
  for (const file of git('ls-files', ...NAMING).split('\n')) {
    const path = join(root, file);
    writeFileSync(path, readFileSync(path, 'utf8').replace(old, version));
  }
}

try {
  await release(process.argv[2] ?? '');
} catch (error) {
  console.error(error instanceof Error ? error.message : error);
  process.exitCode = 1;
}
