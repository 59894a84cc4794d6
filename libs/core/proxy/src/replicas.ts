/**
 * Replicas are root proxies that come and go. They keep their audit logs and recordings in `replicas.dir`, which every
 * root proxy can read, so that searches stay complete while a replica is not running.
 */
import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { errorCode, errorMessage, isProxyId } from '@xylem/base';
import { withDeadline } from '@xylem/net';

export interface ReplicaFiles {
  readonly name: string;
  readonly auditFile: string;
  readonly recordingsDir: string;
}

interface ReplicaListing {
  readonly replicas: readonly ReplicaFiles[];
  /** Empty unless the directory cannot be read, and any replica may therefore be missing. */
  readonly problems: readonly string[];
}

/** A network file system may hang. */
const LIST_MS = 2_000;

export function locateReplicaFiles(directory: string, name: string): ReplicaFiles {
  const own = join(directory, name);
  return { name, auditFile: join(own, 'root-proxy.audit'), recordingsDir: join(own, 'recordings') };
}

/** Lists the replicas that have an audit file, running or not. Never rejects. */
export async function listReplicas(directory: string | undefined): Promise<ReplicaListing> {
  if (directory === undefined) return { replicas: [], problems: [] };
  try {
    const replicas = await withDeadline(readReplicas(directory), LIST_MS, () => {
      throw new Error('the disk did not respond in time');
    });
    return { replicas, problems: [] };
  } catch (error) {
    return { replicas: [], problems: [`cannot list replicas.dir: ${errorMessage(error)} (check its volume)`] };
  }
}

async function readReplicas(directory: string): Promise<readonly ReplicaFiles[]> {
  const named = (await readdir(directory)).filter(isProxyId).map((name) => locateReplicaFiles(directory, name));
  const ignoreMissing = (error: unknown): [] => {
    if (errorCode(error) !== 'ENOENT' && errorCode(error) !== 'ENOTDIR') throw error;
    return [];
  };
  return (await Promise.all(named.map((files) => stat(files.auditFile).then(() => [files], ignoreMissing)))).flat();
}
