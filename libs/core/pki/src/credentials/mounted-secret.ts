import { existsSync, realpathSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';

/** Where Docker, Podman and systemd put the secrets of one container or service. */
const SECRET_DIRECTORIES = ['/run/secrets/', '/var/run/secrets/', '/run/credentials/'];
/** Kubernetes keeps a volume's files in a directory named after the time of their last update. */
const KUBERNETES_REVISION = /^\.\.\d{4}(?:_\d\d){5}\.\d+$/;

/**
 * Whether an orchestrator mounted this file as a secret. Such files are world-readable by default (0444 with Docker,
 * 0644 with Kubernetes), and the process cannot change their mode. They are still private, because only the container
 * or service can see the mount.
 */
export function isMountedSecret(path: string, resolve: (path: string) => string = realpathSync): boolean {
  let real: string;
  try {
    real = resolve(path);
  } catch {
    return false;
  }
  if (SECRET_DIRECTORIES.some((directory) => real.startsWith(directory))) return true;
  for (let directory = dirname(real); directory !== dirname(directory); directory = dirname(directory)) {
    if (KUBERNETES_REVISION.test(basename(directory))) return existsSync(join(dirname(directory), '..data'));
  }
  return false;
}
