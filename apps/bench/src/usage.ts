import { readdirSync, readFileSync } from 'node:fs';

/** USER_HZ is 100 on every Linux architecture that Node.js supports. */
const TICKS_PER_SECOND = 100;
const KIB_PER_MIB = 1_024;

export interface Usage {
  /** User and system CPU time. */
  readonly cpuSeconds: number;
  readonly residentMib: number;
  /** Highest resident size since the process started. */
  readonly peakMib: number;
}

/** Returns the resource usage of a process and its descendants, since sshd forks for each connection. */
export function readUsage(root: number): Usage {
  const members = readFamily(root);
  const sum = (of: (usage: Usage) => number): number => members.reduce((total, member) => total + of(member), 0);
  return {
    cpuSeconds: sum(({ cpuSeconds }) => cpuSeconds),
    residentMib: sum(({ residentMib }) => residentMib),
    peakMib: sum(({ peakMib }) => peakMib),
  };
}

/** Returns the CPU time of one process. Unlike `readUsage`, it is quick enough to call during a measurement of latency. */
export function readOwnCpuSeconds(pid: number): number {
  return readProcess(pid)?.cpuSeconds ?? 0;
}

/** Returns the proportional set size (PSS) of a process and its descendants. */
export function readProportionalMib(root: number): number {
  const readKib = (pid: number): number =>
    Number(/^Pss:\s+(\d+) kB$/m.exec(readFileSync(`/proc/${pid}/smaps_rollup`, 'latin1'))?.[1]);
  return readFamily(root).reduce((total, { pid }) => total + readKib(pid), 0) / KIB_PER_MIB;
}

/** Returns how much a process has read from files and sockets, whether or not the page cache had it. */
export function readInputMib(pid: number): number {
  return Number(/^rchar: (\d+)$/m.exec(readFileSync(`/proc/${pid}/io`, 'latin1'))?.[1]) / KIB_PER_MIB ** 2;
}

function readFamily(root: number): readonly (Usage & { readonly pid: number })[] {
  const all = readdirSync('/proc').filter((name) => /^\d+$/.test(name));
  const processes = all
    .map(Number)
    .map(readProcess)
    .filter((found) => found !== undefined);
  const family = new Set([root]);
  // A parent can have a higher PID than its child, so repeat until no more descendants are found.
  for (let before = 0; before < family.size;) {
    before = family.size;
    for (const { pid, parent } of processes) if (family.has(parent)) family.add(pid);
  }
  return processes.filter(({ pid }) => family.has(pid));
}

function readProcess(pid: number): (Usage & { readonly pid: number; readonly parent: number }) | undefined {
  try {
    // In /proc/<pid>/stat the parenthesised name can contain any character. It is followed by state, ppid and, at
    // indexes 11 to 14, utime, stime, cutime and cstime. See proc(5).
    const text = readFileSync(`/proc/${pid}/stat`, 'latin1');
    const fields = text
      .slice(text.lastIndexOf(')') + 2)
      .split(' ')
      .map(Number);
    const ticks = fields.slice(11, 15).reduce((sum, value) => sum + value, 0);
    const status = readFileSync(`/proc/${pid}/status`, 'latin1');
    const readMib = (pattern: RegExp): number => Number(pattern.exec(status)?.[1] ?? 0) / KIB_PER_MIB;
    return {
      pid,
      parent: fields[1] ?? 0,
      cpuSeconds: ticks / TICKS_PER_SECOND,
      residentMib: readMib(/^VmRSS:\s+(\d+) kB$/m),
      peakMib: readMib(/^VmHWM:\s+(\d+) kB$/m),
    };
  } catch {
    return undefined; // The process has exited.
  }
}
