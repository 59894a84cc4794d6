import { execFileSync } from 'node:child_process';
import { globSync, mkdtempDisposableSync, readFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

import { readReleases, RELEASES_FILE } from '@xylem/testkit/releases';

import { listAnnouncedRemovals } from '../compatibility/snapshot.ts';
import { toCheckOutcome, type Check, type CheckOutcome, type Problem } from './check.ts';
import { commandOutcome, runCheckCommand } from './command.ts';

const PROTO_DIRECTORY = 'proto';
/** The output directory that proto/buf.gen.yaml specifies. */
const GENERATED = 'libs/core/wire/src/gen';

export const protoLint: Check = {
  name: 'proto-lint',
  purpose: 'buf lint',
  run: (root) => commandOutcome(root, 'buf', ['lint', PROTO_DIRECTORY]),
};

/** Checks that the protobuf definitions are compatible with released versions. */
export const protoBreaking: Check = {
  name: 'proto-breaking',
  purpose: 'the protocol is compatible with the last release',
  run: checkBreaking,
};

/** Checks that the committed generated code matches proto/. */
export const generated: Check = {
  name: 'generate',
  purpose: 'the generated code matches proto/',
  run: checkGenerated,
  fix: generate,
};

async function checkBreaking(root: string): Promise<CheckOutcome> {
  const release = readReleases(root).at(-1);
  if (release === undefined) return { kind: 'failed', output: `${RELEASES_FILE} lists no release to compare with` };
  using scratch = mkdtempDisposableSync(join(tmpdir(), 'xylem-released-proto-'));
  const archive = join(scratch.path, 'proto.tar');
  if (git(root, ['archive', '--output', archive, release.ref, PROTO_DIRECTORY]) === undefined) {
    const remedy = 'fetch the full history with: git fetch --unshallow --tags';
    return { kind: 'failed', output: `${release.name} (${release.ref}) is not in this clone; ${remedy}` };
  }
  const outcome = await commandOutcome(root, 'buf', [
    'breaking',
    PROTO_DIRECTORY,
    '--against',
    `${archive}#subdir=${PROTO_DIRECTORY}`,
  ]);
  const lines = outcome.kind === 'failed' ? outcome.output.trim().split('\n') : [];
  const problems = lines.filter((line) => !isAnnouncedRemoval(line, root, release.name));
  if (problems.length > 0) return { kind: 'failed', output: problems.join('\n') };
  return { kind: 'passed', note: `compared with ${release.name}` };
}

/** Whether a line of buf reports a deleted method that the changelog lists under "Removed" as `Service/Method`. */
function isAnnouncedRemoval(line: string, root: string, release: string): boolean {
  const [, method, service] = /RPC "(\w+)" on service "(\w+)" was deleted/.exec(line) ?? [];
  if (method === undefined) return false;
  return listAnnouncedRemovals(readFileSync(join(root, 'CHANGELOG.md'), 'utf8'), release).has(`${service}/${method}`);
}

function git(root: string, args: readonly string[]): string | undefined {
  try {
    return execFileSync('git', args, { cwd: root, stdio: ['ignore', 'pipe', 'ignore'], encoding: 'utf8' }).trim();
  } catch {
    return undefined;
  }
}

async function checkGenerated(root: string): Promise<CheckOutcome> {
  using scratch = mkdtempDisposableSync(join(tmpdir(), 'xylem-generate-'));
  // Output paths in buf.gen.yaml are relative to proto/, so use a temporary directory at the same depth.
  const { ok, output } = await runCheckCommand(
    root,
    'buf',
    ['generate', '-o', join(scratch.path, PROTO_DIRECTORY)],
    join(root, PROTO_DIRECTORY),
  );
  if (!ok) return { kind: 'failed', output };
  return toCheckOutcome(findStaleFiles(join(scratch.path, GENERATED), join(root, GENERATED)));
}

function findStaleFiles(fresh: string, committed: string): readonly Problem[] {
  const list = (directory: string): readonly string[] => globSync('**/*.ts', { cwd: directory });
  return [...new Set([...list(fresh), ...list(committed)])]
    .filter((file) => readIfPresent(join(fresh, file)) !== readIfPresent(join(committed, file)))
    .map((file) => ({ file: `${GENERATED}/${file}`, message: 'does not match proto/; run `npm run generate`' }));
}

function readIfPresent(file: string): string | undefined {
  try {
    return readFileSync(file, 'utf8');
  } catch {
    return undefined;
  }
}

async function generate(root: string): Promise<CheckOutcome> {
  const { ok, output } = await runCheckCommand(root, 'buf', ['generate'], join(root, PROTO_DIRECTORY));
  return ok ? { kind: 'passed' } : { kind: 'failed', output };
}
