/**
 * Replicas are root proxies that come and go. They keep their audit logs and recordings in `replicas.dir`, which every
 * root proxy can read, so that searches stay complete while a replica is not running.
 */
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { isProxyId } from '@xylem/base';
import { withDeadline } from '@xylem/net';

export interface ReplicaFiles {
  readonly name: string;
  readonly auditFile: string;
  readonly recordingsDir: string;
}

/** A network file system may hang. */
const LIST_MS = 2_000;

export function locateReplicaFiles(directory: string, name: string): ReplicaFiles {
  const own = join(directory, name);
  return { name, auditFile: join(own, 'root-proxy.audit'), recordingsDir: join(own, 'recordings') };
}

/**
 * Lists the replicas that have files, running or not. The list is empty if the directory cannot be read, so that
 * searches name the stopped replicas as missing.
 */
export async function listReplicas(directory: string | undefined): Promise<readonly ReplicaFiles[]> {
  if (directory === undefined) return [];
  const entries = await withDeadline(readdir(directory, { withFileTypes: true }), LIST_MS).catch(() => undefined);
  return (entries ?? [])
    .filter((entry) => entry.isDirectory() && isProxyId(entry.name))
    .map(({ name }) => locateReplicaFiles(directory, name));
}
