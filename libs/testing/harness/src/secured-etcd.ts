import { writeFileSync } from 'node:fs';
import { CertificateIssuer, createRootCa, writeKeyFile } from '@xylem/pki';
import type { Identity } from '@xylem/pki';
import { startEtcd } from '@xylem/testkit';
import type { ComponentFiles, DeploymentFiles } from './files.ts';

const LIFETIME_MS = 30 * 24 * 3_600_000;

export interface SecuredEtcd {
  readonly endpoint: string;
  /** The files of the only certificate that it accepts. */
  readonly tls: ComponentFiles['tls'];
  readonly dispose: () => Promise<void>;
}

/** Starts an etcd that other users of this machine cannot use, because its records include the deployment's CA. */
export async function startSecuredEtcd(files: DeploymentFiles): Promise<SecuredEtcd> {
  const authority = new CertificateIssuer({ domain: 'localhost', root: await createRootCa('localhost') });
  const issue = async (name: string, identity: Identity): Promise<SecuredEtcd['tls']> => {
    const [{ tls }, { ca, cert, key }] = [files.component(name), await authority.issue(identity, LIFETIME_MS)];
    writeFileSync(tls.ca, ca);
    writeFileSync(tls.cert, cert);
    writeKeyFile(tls.key, key.reveal());
    return tls;
  };
  // A root proxy's certificate is valid for the domain itself.
  const server = await issue('etcd', { kind: 'proxy', proxy: 'etcd' });
  const etcd = await startEtcd({ tls: { ...server, requireClientCertificate: true } });
  const tls = await issue('etcd-client', { kind: 'registry', registry: 'r1' });
  return { endpoint: `https://localhost:${etcd.port}`, tls, dispose: () => etcd.dispose() };
}
