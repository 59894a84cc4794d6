import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { parseHostPort } from '@xylem/net';
import { ACCESS_TOKEN_FILE } from '@xylem/api';
import { StatementSigner } from '@xylem/pki/statements';
import { CertificateIssuer, createRootCa, installIssuedCertificate, writeKeyFile } from '@xylem/pki';
import type { Identity } from '@xylem/pki';
import { seedRootCa } from '@xylem/testkit/authority';
import { DeploymentFiles } from './files.ts';
import type { ComponentFiles } from './files.ts';

/** Name of the registry's directory. */
export const REGISTRY_DIRECTORY = 'registry';
const TTL_MS = 24 * 3_600_000;

/** Returns the path of the registry's embedded store, given the deployment's directory. */
export function embeddedStorePath(root: string): string {
  return join(root, REGISTRY_DIRECTORY, 'store');
}

/** Writes the files of a deployment, issuing certificates directly from the registry's root CA. */
export class CredentialFiles extends DeploymentFiles {
  readonly #issuer: CertificateIssuer;
  readonly #domain: string;
  /** The registry's enrolment address, as host:port. */
  readonly enrol: string;

  private constructor(root: string, issuer: CertificateIssuer, domain: string, enrol: string) {
    super(root);
    this.#domain = domain;
    this.#issuer = issuer;
    this.enrol = enrol;
  }

  /** @param etcd The registry's etcd endpoints. If undefined, it uses an embedded store in `embeddedStorePath(root)`. */
  static async create(
    root: string,
    domain: string,
    enrol: string,
    etcd: readonly string[] | undefined,
  ): Promise<CredentialFiles> {
    const key = await createRootCa(domain);
    await seedRootCa(etcd === undefined ? { dataDir: embeddedStorePath(root) } : { endpoints: etcd }, key);
    return new CredentialFiles(root, new CertificateIssuer({ domain, root: key }), domain, enrol);
  }

  /** Creates a component's directory and issues a certificate for it. */
  async issueCertificate(name: string, identity: Identity, ttlMs = TTL_MS): Promise<ComponentFiles> {
    const files = this.component(name);
    const issued = await this.#issuer.issue(identity, ttlMs);
    const enrol = [parseHostPort(this.enrol)].filter((parsed) => parsed !== undefined);
    installIssuedCertificate(files.path, identity, issued, { domain: this.#domain, trustGeneration: 1, enrol });
    return files;
  }

  /** Writes a file with certificates for many agents, each in its own leaf cluster, such as `leaf-7/a1`. */
  async writeAgentCertificates(first: number, count: number): Promise<string> {
    const agents: object[] = [];
    for (let index = first; index < first + count; index += 1) {
      const leaf = `leaf-${index}`;
      const { ca, cert, key } = await this.#issuer.issue({ kind: 'agent', leaf, agent: 'a1' }, TTL_MS);
      agents.push({ leaf, tls: { ca, cert, key: key.reveal() } });
    }
    return this.writeText(`agents-${first}.json`, JSON.stringify(agents));
  }

  /** Writes the credentials that `xylem login` would store. Returns their directory and the access token. */
  async writeUserCredentials(
    name: string,
    domain: string,
  ): Promise<{ readonly files: ComponentFiles; readonly accessToken: string }> {
    const files = await this.issueCertificate(name, { kind: 'user', user: name });
    const signer = new StatementSigner({ issuer: () => this.#issuer });
    const login = randomBytes(16).toString('hex');
    const accessToken = signer.accessToken({ user: name, domain, login }, TTL_MS);
    writeKeyFile(join(files.path, ACCESS_TOKEN_FILE), `${accessToken}\n`);
    return { files, accessToken };
  }
}
