import { readFileSync } from 'node:fs';
import { join } from 'node:path';

import { FIXED_NODE_VERSION } from '@xylem/service/runtime';

import { LauncherError } from '../launcher/install.mjs';
import { fetchNode, detectHost, type Host } from '../launcher/node-runtime.mjs';
import { PINNED_NODE, isOlder, type PinnedPackage } from '../launcher/pinned.mjs';
import type { Check, CheckOutcome } from './check.ts';
import { runCheckCommand } from './command.ts';

/** Tests for areas that Node.js updates have broken: TLS peer certificates, half-close and tunnelled connections. */
const VERSION_SENSITIVE_TESTS = [
  '--test-name-pattern=certificate|half-close',
  'libs/core/grpc/src/server.test.ts',
  'apps/root-proxy/src/http/server.test.ts',
  'apps/leaf-agent/src/dial.test.ts',
];
/** Disables retries so that an unreachable npm registry does not delay offline work. */
const FAIL_FAST_FLAGS = ['--fetch-retries=0', '--fetch-timeout=10000'];

const MAJOR_VERSION = Number.parseInt(FIXED_NODE_VERSION, 10);

/** Compares the repository with the latest releases of Node.js, to find problems before users do. */
export const newestNode: Check = {
  name: 'newest-node',
  purpose: `no Node pin or warning is stale, and the newest Node ${MAJOR_VERSION} passes the version-sensitive tests`,
  run: (root) => tryNewestNode(root),
};

export async function tryNewestNode(root: string, host: Host = detectHost()): Promise<CheckOutcome> {
  const problems: string[] = [];
  const notes: string[] = [];
  try {
    for (const [platform, { name, version }] of PINNED_NODE) {
      const newest = await findNewest(root, host, name);
      if (isOlder(version, newest.version))
        problems.push(
          `The pin of ${platform}, Node ${version}, is stale. In tools/launcher/pinned.mjs, set its version to ${newest.version} and its integrity to ${newest.integrity}, and update the files that the comment there names.`,
        );
      // No commit can fix this, and a job that always fails would hide the next stale pin.
      else if (isOlder(version, FIXED_NODE_VERSION))
        notes.push(`${platform} stays on the vulnerable Node ${version}, the newest of its line on npm`);
    }
    const own = PINNED_NODE.get(host.platform);
    if (own === undefined) throw new LauncherError(`npm has no Node for ${host.platform}; run this check on Linux.`);
    const newest = await findNewest(root, host, own.name);
    problems.push(...(await tryRelease(root, host, newest)));
    notes.push(`Node ${newest.version} passes`);
  } catch (error) {
    if (!(error instanceof LauncherError)) throw error;
    problems.push(error.message);
  }
  return problems.length > 0
    ? { kind: 'failed', output: problems.join('\n') }
    : { kind: 'passed', note: notes.join('; ') };
}

/** Reads the release's changelog and runs the tests on it. Returns the problems. */
async function tryRelease(root: string, host: Host, release: PinnedPackage): Promise<readonly string[]> {
  const { executable } = await fetchNode(release, host, () => undefined);
  const problems = checkSecurityReleases(release.version, readFileSync(join(executable, '../../CHANGELOG.md'), 'utf8'));
  const { ok, output } = await runCheckCommand(root, executable, ['--test', ...VERSION_SENSITIVE_TESTS]);
  if (ok) return problems;
  return [...problems, `The tests fail on the newest Node, ${release.version}. Fix them before you pin it.\n${output}`];
}

function checkSecurityReleases(version: string, changelog: string): readonly string[] {
  const section = changelog.split(/^## /m).find((text) => /^This is a security release/m.test(text));
  const latest = /^\S+ Version ([\d.]+)/.exec(section ?? '')?.[1];
  if (latest === undefined)
    return [`Cannot find a security release in the changelog of Node ${version}; adapt this check to its format.`];
  if (latest === FIXED_NODE_VERSION) return [];
  return [
    `Node ${latest} is a security release, and Xylem does not warn about the versions before it. Update FIXED_NODE_VERSION in libs/core/service/src/runtime.ts, its test, and docs/reference/platforms.md.`,
  ];
}

/** Returns the newest release of the supported line. Rejects with LauncherError if npm names none. */
async function findNewest(root: string, { npm }: Host, name: string): Promise<PinnedPackage> {
  const query = ['view', `${name}@${MAJOR_VERSION}`, 'version', 'dist.integrity', '--json'];
  const args = [...npm.prefix, ...query, '--loglevel=silent', ...FAIL_FAST_FLAGS];
  const { ok, output } = await runCheckCommand(root, npm.command, args);
  // npm prints one object, or an array if several versions match.
  const releases = ok && output !== '' ? [JSON.parse(output) as NpmRelease | readonly NpmRelease[]].flat() : [];
  const [newest] = releases.sort((a, b) => (isOlder(a.version, b.version) ? 1 : -1));
  if (newest === undefined)
    throw new LauncherError(
      `npm named no version of ${name}@${MAJOR_VERSION}, so a stale pin could go unnoticed. Run the check again when this command works: npm ${query.join(' ')}\n${output}`,
    );
  return { name, version: newest.version, integrity: newest['dist.integrity'] };
}

interface NpmRelease {
  readonly version: string;
  readonly 'dist.integrity': string;
}
