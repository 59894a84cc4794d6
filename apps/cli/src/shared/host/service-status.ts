/** Reads the status fields common to agents and root proxies from their files and their `ops.listen` endpoints. */
import { X509Certificate } from 'node:crypto';
import { readFileSync, statfsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { errorMessage } from '@xylem/base';
import type { AgentConfig } from '@xylem/agent/config';
import { directFetch, formatHostPort, localHostFor, readHostPort } from '@xylem/net';
import { awaitReady } from './readiness.ts';

export interface ServiceProcessStatus {
  /** Why the service is not ready, or null if it is. */
  readonly problem: string | null;
  readonly isRenewalFailing: boolean;
  readonly isAuditWritable: boolean;
}

export interface LocalServiceStatus {
  /** Null if the service does not respond. */
  readonly process: ServiceProcessStatus | null;
  readonly certificate: { readonly notAfter: string } | { readonly error: string };
  /** Null if the service writes no audit file. */
  readonly audit: { readonly file: string; readonly freeBytes: number | null } | null;
}

interface ServiceFileConfig {
  readonly tls?: AgentConfig['tls'];
  readonly identity: { readonly dir: string };
  readonly audit: { readonly file?: string | undefined };
}

const METRICS_TIMEOUT_MS = 5_000;

export function readServiceFiles({ tls, identity, audit }: ServiceFileConfig): Omit<LocalServiceStatus, 'process'> {
  return {
    certificate: readCertificate(tls?.cert ?? join(identity.dir, 'cert.pem')),
    audit: audit.file === undefined ? null : { file: audit.file, freeBytes: readFreeBytes(dirname(audit.file)) },
  };
}

/**
 * Returns the status of the service's process, or null if no service with this instance ID responds at `listen`.
 *
 * @param readDetails Reads the metrics that are specific to the kind of service. A name without labels gives the
 *   sum of its series.
 */
export async function readServiceProcess<Details extends object>(
  listen: string,
  instance: string,
  readDetails: (metric: (series: string) => number) => Details,
): Promise<(ServiceProcessStatus & Details) | null> {
  const { host, port } = readHostPort(listen);
  const address = formatHostPort({ host: localHostFor(host), port });
  const metrics = await directFetch(`http://${address}/metrics`, { signal: AbortSignal.timeout(METRICS_TIMEOUT_MS) })
    .then((response) => response.text())
    .catch(() => '');
  // Another service may have taken the port while this one was stopped.
  if (!metrics.includes(`service_instance_id="${instance}"`)) return null;
  const lines = metrics.split('\n');
  const metric = (series: string): number =>
    lines
      .filter((line) => line.startsWith(`${series} `) || line.startsWith(`${series}{`))
      .reduce((sum, line) => sum + Number(line.split(' ')[1]), 0);
  return {
    problem: (await awaitReady(address, 0)) ?? null,
    ...readDetails(metric),
    isRenewalFailing: metric('xylem_identity_alarm') === 1,
    isAuditWritable: metric('xylem_audit_writable') === 1,
  };
}

function readCertificate(file: string): LocalServiceStatus['certificate'] {
  try {
    return { notAfter: new X509Certificate(readFileSync(file)).validToDate.toISOString() };
  } catch (error) {
    return { error: `cannot read ${file}: ${errorMessage(error)}` };
  }
}

function readFreeBytes(directory: string): number | null {
  try {
    const { bavail, bsize } = statfsSync(directory);
    return bavail * bsize;
  } catch {
    return null;
  }
}
