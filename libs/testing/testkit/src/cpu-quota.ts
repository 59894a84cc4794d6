import { randomUUID } from 'node:crypto';
import { mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';

const PERIOD_US = 100_000;

/** Limits a running child process to a fraction of one core. Returns the function that lifts the limit. Needs root. */
export function limitCpu(pid: number, cores: number): () => void {
  const own = readFileSync(`/proc/${pid}/cgroup`, 'utf8');
  const v1 = /:cpu(?:,cpuacct)?:(.*)/.exec(own)?.[1];
  const previous = `/sys/fs/cgroup${v1 === undefined ? /^0::(.*)/m.exec(own)?.[1] : `/cpu${v1}`}`;
  // In cgroup v2, the children of a group that holds processes get no controllers, so the new group is at the top.
  const group = `${v1 === undefined ? '/sys/fs/cgroup' : previous}/xylem-${randomUUID()}`;
  mkdirSync(group);
  writeFileSync(`${group}/${v1 === undefined ? 'cpu.max' : 'cpu.cfs_quota_us'}`, `${Math.round(cores * PERIOD_US)}`);
  writeFileSync(`${group}/cgroup.procs`, `${pid}`);
  return () => {
    for (const member of readFileSync(`${group}/cgroup.procs`, 'utf8').match(/\d+/g) ?? [])
      writeFileSync(`${previous}/cgroup.procs`, member);
    rmdirSync(group);
  };
}
