/**
 * Records the commits on which all extended tests have passed, as git refs. The nightly workflow pushes such a ref to
 * the origin, and local runs create it in the clone. Only the ref's name counts, not the commit that it points to.
 */
import { run } from '../shipping/run.ts';

const PREFIX = 'refs/extended-tests/';

/** Returns the commit that is checked out, or undefined if the working tree differs from it. */
export function findCleanCommit(root: string): string | undefined {
  return git(root, 'status', '--porcelain') === '' ? git(root, 'rev-parse', 'HEAD') : undefined;
}

/** Returns the file that lists the extended tests that have passed so far. It is outside the working tree. */
export function progressFileOf(root: string, commit: string): string {
  return `${git(root, 'rev-parse', '--absolute-git-dir')}/extended-tests-${commit}.json`;
}

export function recordExtendedTestsPassed(root: string, commit: string): void {
  git(root, 'update-ref', `${PREFIX}${commit}`, commit);
}

export function forgetExtendedTestsPassed(root: string, commit: string): void {
  git(root, 'update-ref', '-d', `${PREFIX}${commit}`);
}

/** Throws unless this clone or its origin has the record for the commit that is checked out. */
export function assertExtendedTestsPassed(root: string): void {
  const commit = git(root, 'rev-parse', 'HEAD');
  const repositories = git(root, 'remote').split('\n').includes('origin') ? ['.', 'origin'] : ['.'];
  if (repositories.some((each) => git(root, 'ls-remote', each, `${PREFIX}${commit}`) !== '')) return;
  throw new Error(
    `The extended tests have not passed on commit ${commit.slice(0, 8)}. ` +
      'Push it and start the Nightly workflow, or run them here with: npm run test:extended',
  );
}

function git(root: string, ...args: readonly string[]): string {
  return run(['git', ...args], 'git', root).trim();
}
