import { globSync } from 'node:fs';
import { sep } from 'node:path';

import { isInNpmTest } from '../testing/test-files.ts';

/** Every glob omits the extension, and names a directory or a pattern of names, so that a new file joins by itself. */
interface Area {
  /** The code that `npm run mutate` changes. The tests that these globs match must notice. */
  readonly sources: readonly string[];
  /** Further tests. */
  readonly tests?: readonly string[];
}

export const AREAS: Readonly<Record<string, Area>> = {
  replay: { sources: ['apps/registry/src/backup/replay/**/*'] },
  'audit-index': {
    sources: ['libs/core/audit/src/*{index,scan,search,merge}*'],
    tests: ['libs/core/audit/src/*'],
  },
  sites: {
    sources: ['libs/core/{agent,client,pki}/src/**/*site*', 'apps/cli/src/commands/site/*{pin,key}*'],
  },
  'host-names': {
    sources: ['apps/registry/src/**/host-name*', 'libs/core/policy/src/diff/losses*'],
    tests: ['libs/core/policy/src/diff/*', 'libs/core/policy/src/rules/apps*'],
  },
  keys: {
    sources: [
      'apps/root-proxy/src/{http/apps,published}/key*',
      'apps/registry/src/accounts/users/{publication,keyed}-*',
    ],
  },
  'app-pool': {
    sources: ['libs/core/http-proxy/src/upstream/*pool*'],
    tests: ['libs/core/http-proxy/src/upstream/http1-*'],
  },
  proofs: { sources: ['libs/core/agent/src/trust/*'], tests: ['apps/leaf-agent/src/trust/*'] },
  admission: {
    sources: [
      'apps/root-proxy/src/routing/*{admission,quota}*',
      'apps/leaf-agent/src/tunnel/*capacity*',
      'libs/core/connection/src/*shares*',
    ],
  },
  addresses: {
    sources: [
      'libs/core/net/src/root-address*',
      'libs/core/client/src/profiles/*address*',
      'apps/leaf-agent/src/discovery/*address*',
      'apps/registry/src/**/public-address*',
    ],
  },
  rollback: { sources: ['apps/registry/src/{store/checkpoint,cluster/health/rollback}*'] },
  discovery: { sources: ['libs/core/discovery/src/agent/*'], tests: ['libs/core/discovery/src/testing/scenario'] },
  claims: {
    sources: ['libs/core/discovery/src/*/{claim-,request}*'],
    tests: ['libs/core/discovery/src/*/{*-discovery,registry-core}'],
  },
  policy: { sources: ['libs/core/policy/src/rules/*'], tests: ['libs/core/policy/src/**/*'] },
};

function findFiles(root: string, globs: readonly string[], extension: string): string[] {
  const patterns = globs.map((glob) => glob + extension);
  return globSync(patterns, { cwd: root })
    .map((file) => file.replaceAll(sep, '/'))
    .sort();
}

export function listSources(root: string, { sources }: Area): string[] {
  return findFiles(root, sources, '.ts').filter((file) => !file.endsWith('.test.ts') && !file.includes('/testing/'));
}

/** Only the tests of `npm test` count, because they are the ones that run before every commit. */
export function listTests(root: string, { sources, tests = [] }: Area): string[] {
  const files = findFiles(root, [...sources, ...tests], '.test.ts');
  return files.filter((file) => isInNpmTest(root, file) && !SLOW_FILES.test(file));
}

/** These files hold only random tests, which are too slow to run for each mutant. */
const SLOW_FILES = /-properties\.test\.ts$/;

/** Parts of the names of random and large-scale tests, which are too slow to run for each mutant. */
export const SLOW_TESTS = [
  'hostile gossip is bounded',
  'handshake records are bounded',
  'any order, repetition or subset',
  '100,000 rotations',
  'records 1,000 claims',
  '10,000 tunnels',
  'may be dialled when there is a port',
  '^any policy',
  'decides like a rule that lists the matching nodes',
  'in any YAML style',
  'equivalent regular expression',
  'however many ports',
  'for longer than they are stored',
];
