import { randomUUID } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';

/** Creates a cgroup, and returns its directory. Returns undefined if that is not allowed. */
export function createMemoryGroup(bytes: number): string | undefined {
  try {
    const own = readFileSync('/proc/self/cgroup', 'utf8');
    const v1 = /:memory:(.*)/.exec(own)?.[1];
    // In cgroup v2, the children of a group that holds processes get no controllers, so the new group is at the top.
    const group = `/sys/fs/cgroup${v1 === undefined ? '' : `/memory${v1}`}/xylem-${randomUUID()}`;
    const limit = `${group}/${v1 === undefined ? 'memory.max' : 'memory.limit_in_bytes'}`;
    mkdirSync(group);
    if (!existsSync(limit)) {
      rmdirSync(group);
      return undefined;
    }
    writeFileSync(limit, `${bytes}`);
    return group;
  } catch {
    return undefined;
  }
}

/** Returns the prefix that runs a command in a cgroup. */
export function launcherIn(group: string): readonly [string, ...string[]] {
  return ['sh', '-c', 'echo $$ > "$0/cgroup.procs" && exec "$@"', group];
}

/** The `skip` option of a test that limits memory. */
export function withoutMemoryGroups(): string | false {
  const probe = createMemoryGroup(1_048_576);
  if (probe !== undefined) rmdirSync(probe);
  return probe === undefined && 'cannot create a cgroup with a memory limit';
}
