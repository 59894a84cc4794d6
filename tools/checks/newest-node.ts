import { join } from 'node:path';

import { LauncherError } from '../launcher/install.mjs';
import { fetchNode, detectHost, type Host } from '../launcher/node-runtime.mjs';
import { PINNED_NODE } from '../launcher/pinned.mjs';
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

/** The long-term support lines that `engines` in package.json admits. The npm package runs on any of them. */
const MAJOR_VERSIONS = [24, 26];

/** Tests against the latest release of each line, to find problems before users do. */
export const newestNode: Check = {
  name: 'newest-node',
  purpose: `the newest Node ${MAJOR_VERSIONS.join(' and ')} pass the version-sensitive tests`,
  run: (root) => tryNewestNode(root),
};

export async function tryNewestNode(root: string, host: Host = detectHost()): Promise<CheckOutcome> {
  const notes = [];
  for (const major of MAJOR_VERSIONS) {
    const outcome = await tryMajorVersion(root, host, major);
    if (outcome.kind !== 'passed') return outcome;
    notes.push(outcome.note);
  }
  return { kind: 'passed', note: notes.join('; ') };
}

async function tryMajorVersion(root: string, host: Host, major: number): Promise<CheckOutcome> {
  const pinned = PINNED_NODE.get(host.platform);
  if (pinned === undefined) return { kind: 'skipped', reason: `npm has no Node for ${host.platform}` };
  const query = [
    'view',
    `${pinned.name}@${major}`,
    'version',
    'dist.integrity',
    '--json',
    '--loglevel=silent',
    ...FAIL_FAST_FLAGS,
  ];
  const result = await runCheckCommand(root, host.npm.command, [...host.npm.prefix, ...query]);
  if (!result.ok) return { kind: 'skipped', reason: 'the npm registry is unreachable' };
  const { version, integrity } = parseNewestRelease(result.output);
  if (version === pinned.version) return { kind: 'passed', note: `the pinned Node ${version} is the newest` };
  // Use a separate cache so that this version is not mistaken for the newest pinned one and added to PATH.
  const isolatedHost = { ...host, cacheDirectory: join(host.cacheDirectory, 'newest') };
  let executable: string;
  try {
    ({ executable } = await fetchNode({ name: pinned.name, version, integrity }, isolatedHost, () => undefined));
  } catch (error) {
    if (error instanceof LauncherError) return { kind: 'skipped', reason: error.message };
    throw error;
  }
  const { ok, output } = await runCheckCommand(root, executable, ['--test', ...VERSION_SENSITIVE_TESTS]);
  if (ok) return { kind: 'passed', note: `Node ${version} passes` };
  const remedy = `Fix the failing tests; ${pinned.version} stays pinned in tools/launcher/pinned.mjs until then.`;
  return { kind: 'failed', output: `The tests fail on the newest Node, ${version}. ${remedy}\n${output}` };
}

interface NodeRelease {
  readonly version: string;
  readonly integrity: string;
}

/** Parses npm's output, which is one object, or an array if several versions match, and returns the newest. */
function parseNewestRelease(json: string): NodeRelease {
  const result = JSON.parse(json) as NpmRelease | readonly NpmRelease[];
  const releases = [result]
    .flat()
    .map((release) => ({ version: release.version, integrity: release['dist.integrity'] }));
  const [newest] = releases.sort((a, b) => b.version.localeCompare(a.version, 'en', { numeric: true }));
  if (newest === undefined) throw new Error('the npm registry has no matching version of Node');
  return newest;
}

interface NpmRelease {
  readonly version: string;
  readonly 'dist.integrity': string;
}
