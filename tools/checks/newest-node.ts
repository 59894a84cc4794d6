import { join } from 'node:path';

import { CannotGoOn } from '../launcher/install.mjs';
import { fetchNode, hostAtHand, type Host } from '../launcher/node-runtime.mjs';
import { PINNED_NODE } from '../launcher/pinned.mjs';
import type { Check, CheckOutcome } from './check.ts';
import { runCommand } from './command.ts';

/** Tests for areas that Node.js updates have broken: TLS peer certificates, half-close and tunnelled connections. */
const TELLING_TESTS = [
  '--test-name-pattern=certificate|half-close',
  'libs/grpc/src/server.test.ts',
  'apps/root-proxy/src/http/server.test.ts',
  'apps/leaf-agent/src/dial.test.ts',
];
/** Disables retries so that an unreachable npm registry does not delay offline work. */
const QUICKLY = ['--fetch-retries=0', '--fetch-timeout=10000'];

/** Tests against the latest Node.js 24 release to find problems before upgrading. */
export const newestNode: Check = {
  name: 'newest-node',
  purpose: 'the newest Node 24 passes a few telling tests',
  run: (root) => tryNewestNode(root),
};

export async function tryNewestNode(root: string, host: Host = hostAtHand()): Promise<CheckOutcome> {
  const pinned = PINNED_NODE.get(host.platform);
  if (pinned === undefined) return { kind: 'skipped', reason: `npm has no Node for ${host.platform}` };
  const query = ['view', `${pinned.name}@24`, 'version', 'dist.integrity', '--json', '--loglevel=silent', ...QUICKLY];
  const answer = await runCommand(root, host.npm.command, [...host.npm.prefix, ...query]);
  if (!answer.ok) return { kind: 'skipped', reason: 'the npm registry does not answer' };
  const { version, integrity } = newestOf(answer.output);
  if (version === pinned.version) return { kind: 'passed', note: `${version}, the pinned Node, is the newest` };
  // Use a separate cache so that this version is not mistaken for the newest pinned one and added to PATH.
  const apart = { ...host, cacheFolder: join(host.cacheFolder, 'newest') };
  let executable: string;
  try {
    ({ executable } = await fetchNode({ name: pinned.name, version, integrity }, apart, () => undefined));
  } catch (error) {
    if (error instanceof CannotGoOn) return { kind: 'skipped', reason: error.message };
    throw error;
  }
  const { ok, output } = await runCommand(root, executable, ['--test', ...TELLING_TESTS]);
  if (ok) return { kind: 'passed', note: `Node ${version} passes too; tools/launcher/pinned.mjs may move on to it` };
  const remedy = `Mend what it breaks; ${pinned.version} stays pinned in tools/launcher/pinned.mjs until then.`;
  return { kind: 'failed', output: `Node ${version}, the newest, fails. ${remedy}\n${output}` };
}

interface Release {
  readonly version: string;
  readonly integrity: string;
}

/** Parses npm's output, which is one object, or an array if several versions match, and returns the newest. */
function newestOf(json: string): Release {
  const answer = JSON.parse(json) as NpmRelease | readonly NpmRelease[];
  const releases = [answer]
    .flat()
    .map((release) => ({ version: release.version, integrity: release['dist.integrity'] }));
  const [newest] = releases.sort((a, b) => b.version.localeCompare(a.version, 'en', { numeric: true }));
  if (newest === undefined) throw new Error('the npm registry has no Node 24');
  return newest;
}

interface NpmRelease {
  readonly version: string;
  readonly 'dist.integrity': string;
}
