/** Keeps a session out of a resident process that would be killed when somebody else's job or service ends. */
import type { BackgroundMode } from '@xylem/client/background/control';

/**
 * The variables by which GitHub Actions, Azure Pipelines and Jenkins find the processes to kill after a job, and those
 * that identify a job of GitLab, Buildkite, Slurm and others.
 */
const JOB_VARIABLE =
  /^(?:RUNNER_TRACKING_ID|VSTS_PROCESS_LOOKUP_ID|(?:JENKINS|HUDSON)_\w*COOKIE|\w*(?:JOB|BUILD)_?ID)$/;
/** A process's path in the hierarchies that systemd manages, with cgroup v2 and v1. */
const SYSTEMD_CGROUP = /(?<=^(?:0:|\d+:name=systemd):).*/gm;
/** The scopes of logins, terminals and desktop applications, which by default last until their last process exits. */
const INTERACTIVE_SCOPE = /\/(?:session|app|\w+-spawn)-[^/]*\.scope(?:\/|$)/;

export interface JobMarks {
  readonly env: NodeJS.ProcessEnv;
  /** The text of /proc/PID/cgroup. */
  readonly cgroup: string;
}

/** Reports whether a clean-up could kill the resident process and spare the caller. */
export function belongsToOtherJob(resident: JobMarks, caller: JobMarks, mode: BackgroundMode): boolean {
  const marks = Object.entries(resident.env).filter(([name, value]) => JOB_VARIABLE.test(name) && value !== '');
  if (marks.some(([name, value]) => caller.env[name] !== value)) return true;
  // The service of `xylem up` exists to serve other units.
  if (mode === 'up') return false;
  const callerPaths = caller.cgroup.match(SYSTEMD_CGROUP) ?? [];
  return (resident.cgroup.match(SYSTEMD_CGROUP) ?? []).some(
    (path, at) => path !== '/' && !INTERACTIVE_SCOPE.test(path) && !`${callerPaths[at]}/`.startsWith(`${path}/`),
  );
}
