import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { GrpcChannel } from '@xylem/grpc';
import { fileTlsSource, parseFullJoinToken } from '@xylem/pki';
import type { FileTlsSource, JoinToken, Secret } from '@xylem/pki';
import type { JoinIdentity } from '@xylem/api';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { MAX_ANSWER_BYTES } from '@xylem/wire';
import { AdminService, admin } from '@xylem/wire/admin';
import { DOMAIN } from './layout.ts';

const TOKEN_TTL_S = 60;
const FLEET_TOKEN_TTL_S = 3_600;

/** Registry admin client. It does the work of `xylem tokens add` and `xylem users add` without spawning a process. */
export class AdminClient {
  /** The deployment's root CA certificates, in PEM format. */
  readonly trust: string;
  readonly #tls: FileTlsSource;
  readonly #channel: GrpcChannel;

  /** @param directory The `admin` subdirectory of a running registry's data directory. */
  constructor(directory: string, registry: string) {
    const [ca, cert, key] = [join(directory, 'ca.pem'), join(directory, 'cert.pem'), join(directory, 'key.pem')];
    this.trust = readFileSync(ca, 'utf8');
    this.#tls = fileTlsSource({ ca, cert, key });
    this.#channel = new GrpcChannel({
      address: registry,
      tls: this.#tls,
      serverName: `registry.${DOMAIN}`,
      timeoutMs: WAIT_MS,
      maxMessageBytes: MAX_ANSWER_BYTES,
    });
  }

  async createJoinToken(as: JoinIdentity): Promise<JoinToken> {
    const role = as.role === 'agent' ? admin.Role.ROLE_AGENT : admin.Role.ROLE_PROXY;
    const leaf = (as.role === 'agent' ? as.leaf : undefined) ?? '';
    const request = { role, leaf, name: as.name, ttlSeconds: TOKEN_TTL_S };
    const joinToken = parseFullJoinToken((await this.#channel.unary(AdminService.addToken, request, WAIT_MS)).token);
    if (joinToken === undefined) throw new Error('the registry returned an invalid join token');
    return joinToken.token;
  }

  /** Creates a fleet token that gives each device its own labelled leaf cluster. */
  async createFleetToken(maxUses: number): Promise<string> {
    const terms = { leaf: 'device-{hostname}', shared: false, maxUses, ttlSeconds: FLEET_TOKEN_TTL_S };
    const request = { ...terms, sources: [], labels: ['env=prod'], requireApproval: false, ephemeralSeconds: 0 };
    return (await this.#channel.unary(AdminService.addFleetToken, request, WAIT_MS)).token;
  }

  /** @param sshKey Path of the user's private key for the SSH gateway. The public key must be next to it. */
  async addUser(name: string, password: Secret<string>, sshKey: string | undefined): Promise<void> {
    const lines = sshKey === undefined ? [] : [readFileSync(`${sshKey}.pub`, 'utf8').trim()];
    const request = { name, groups: [], keepGroups: false, disabled: false, replace: false };
    const secrets = { password: password.reveal(), sshKeys: { lines } };
    await this.#channel.unary(AdminService.putUser, { ...request, ...secrets }, WAIT_MS);
  }

  checkPolicy(request: Omit<admin.CheckPolicyRequest, 'groups'>): Promise<admin.CheckPolicyResponse> {
    return this.#channel.unary(AdminService.checkPolicy, { ...request, groups: [] }, WAIT_MS);
  }

  close(): void {
    this.#channel.close();
    this.#tls.close();
  }
}
