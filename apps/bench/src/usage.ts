import { readdirSync, readFileSync } from 'node:fs';

/** Linux: USER_HZ is 100 on every architecture that Node runs on. */
const TICKS_PER_SECOND = 100;
const KIB_PER_MIB = 1_024;

export interface Usage {
  /** User and system time. */
  readonly cpuSeconds: number;
  readonly residentMib: number;
}

/** What a process and its descendants have used so far: sshd serves each connection by a process of its own. */
export function usageOf(root: number): Usage {
  const all = readdirSync('/proc').filter((name) => /^\d+$/.test(name));
  const processes = all
    .map(Number)
    .map(readProcess)
    .filter((found) => found !== undefined);
  const family = new Set([root]);
  // Parents may have higher numbers than their children: look until no process is added.
  for (let before = 0; before < family.size;) {
    before = family.size;
    for (const { pid, parent } of processes) if (family.has(parent)) family.add(pid);
  }
  const members = processes.filter(({ pid }) => family.has(pid));
  const sum = (of: (usage: Usage) => number): number => members.reduce((total, member) => total + of(member), 0);
  return { cpuSeconds: sum(({ cpuSeconds }) => cpuSeconds), residentMib: sum(({ residentMib }) => residentMib) };
}

function readProcess(pid: number): (Usage & { readonly pid: number; readonly parent: number }) | undefined {
  try {
    // proc(5), stat: the name in brackets may hold anything. After it come state, ppid, and as 11 to 14 utime, stime and the
    // same of children that have ended.
    const text = readFileSync(`/proc/${pid}/stat`, 'latin1');
    const fields = text
      .slice(text.lastIndexOf(')') + 2)
      .split(' ')
      .map(Number);
    const ticks = fields.slice(11, 15).reduce((sum, value) => sum + value, 0);
    const resident = /^VmRSS:\s+(\d+) kB$/m.exec(readFileSync(`/proc/${pid}/status`, 'latin1'))?.[1];
    return {
      pid,
      parent: fields[1] ?? 0,
      cpuSeconds: ticks / TICKS_PER_SECOND,
      residentMib: Number(resident ?? 0) / KIB_PER_MIB,
    };
  } catch {
    return undefined; // the process has ended
  }
}
