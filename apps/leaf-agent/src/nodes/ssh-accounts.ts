import { readFile } from 'node:fs/promises';
import { connect } from 'node:net';
import { errorMessage } from '@xylem/base';
import type { ServiceAddress } from '@xylem/service';
import type { AuditLog } from '@xylem/audit';
import { verifySshCertificate } from '@xylem/pki';
import * as z from 'zod';
import { nodeDialFailure } from './connect.ts';
import type { NodeDialFailure } from './connect.ts';
import { createUnixAccount, hasUnixEntry, readHelperMessage } from './unix-accounts.ts';
import type { AccountCreationRequest } from './unix-accounts.ts';

export const sshAccountsSchema = z
  .strictObject({
    onMissing: z
      .enum(['report', 'create', 'ignore'])
      .default('report')
      .describe("what to do when an SSH login names an account that the agent's own machine lacks"),
    authoritiesFile: z
      .string()
      .min(1)
      .default('/etc/ssh/xylem_authority')
      .describe(
        "TrustedUserCAKeys file of this machine's SSH server; accounts are checked only for the nodes whose CA keys are in this file",
      ),
    helperSocket: z
      .string()
      .min(1)
      .optional()
      .describe('socket of the privileged helper that creates accounts; without it, the agent must run as root'),
  })
  .prefault({});

/** An authorized dial whose client has announced the SSH login that it will attempt. */
export interface AnnouncedSshLogin extends AccountCreationRequest {
  readonly user: string;
  /** The node's full name, such as `web.berlin`. */
  readonly node: string;
  readonly port: number;
  readonly address: ServiceAddress;
}

const SSH_PORT = 22;
const LOOPBACK = /^(?:127(?:\.\d+){3}|localhost|::1)$/;
/** Shorter than the default dial timeout, so that the user sees the cause. */
const HELPER_TIMEOUT_MS = 8_000;
const helperResponse = z.object({ error: z.string().optional() });

/**
 * Checks, before an SSH login to the agent's own machine, that the account exists, and creates it if configured. A node
 * is the agent's own machine if its address is on loopback and the local SSH server trusts its CA.
 */
export class SshAccountGuard {
  readonly #settings: z.output<typeof sshAccountsSchema>;
  readonly #audit: Pick<AuditLog, 'record'>;
  /** Account lookups in progress, keyed by login name. Concurrent dials share a lookup. */
  readonly #pending = new Map<string, Promise<NodeDialFailure | undefined>>();

  constructor(settings: z.output<typeof sshAccountsSchema>, audit: Pick<AuditLog, 'record'>) {
    this.#settings = settings;
    this.#audit = audit;
  }

  /**
   * Returns a failure if the login is known to be impossible. Otherwise returns undefined and leaves the decision to
   * the SSH server. Never rejects.
   */
  async check(wanted: AnnouncedSshLogin): Promise<NodeDialFailure | undefined> {
    const { user, node, port, address, login, certificate } = wanted;
    const { onMissing, authoritiesFile } = this.#settings;
    const isLocal = port === SSH_PORT && 'host' in address && LOOPBACK.test(address.host);
    // Accounts are looked up and created with the programs of Linux. Elsewhere, the SSH server refuses a missing one.
    if (onMissing === 'ignore' || !isLocal || process.platform !== 'linux') return undefined;
    const authorities = await readFile(authoritiesFile, 'utf8').catch(() => '');
    const verified = verifySshCertificate(certificate, authorities, Date.now());
    if (verified?.node !== node) return undefined;
    if (verified.user !== user || !verified.logins.includes(login))
      return nodeDialFailure('denied', `the SSH certificate does not grant ${user} this login`);
    const running = this.#pending.get(login) ?? this.#ensureAccount(wanted).finally(() => this.#pending.delete(login));
    this.#pending.set(login, running);
    return running;
  }

  async #ensureAccount({ user, node, login, certificate }: AnnouncedSshLogin): Promise<NodeDialFailure | undefined> {
    if ((await hasUnixEntry('passwd', login)) !== false) return undefined;
    const { onMissing, authoritiesFile, helperSocket } = this.#settings;
    const missing = `the account ${login} does not exist on this node`;
    if (onMissing !== 'create') {
      const remedy = `an administrator can create it, or assign you another account: xylem users add ${user} --replace --login ACCOUNT`;
      return nodeDialFailure('denied', `${missing}; ${remedy}`);
    }
    const entry = { kind: 'account.created', actor: `user/${user}`, subject: `${login}@${node}` } as const;
    try {
      if (helperSocket === undefined) await createUnixAccount({ login, certificate }, authoritiesFile);
      else await requestFromHelper(helperSocket, { login, certificate });
      this.#audit.record({ ...entry, outcome: 'done' });
      return undefined;
    } catch (error) {
      const cause = errorMessage(error).slice(0, 160);
      this.#audit.record({ ...entry, outcome: 'failed', details: { cause } });
      return nodeDialFailure('denied', `${missing} and cannot be created: ${cause}`);
    }
  }
}

async function requestFromHelper(path: string, request: AccountCreationRequest): Promise<void> {
  const socket = connect({ path, signal: AbortSignal.timeout(HELPER_TIMEOUT_MS) });
  socket.write(`${JSON.stringify(request)}\n`);
  const response = await readHelperMessage(socket)
    .catch((error: unknown) => {
      throw new Error(`the account creation helper at ${path} did not answer (${errorMessage(error)})`, {
        cause: error,
      });
    })
    .finally(() => socket.destroy());
  const { error } = helperResponse.parse(response);
  if (error !== undefined) throw new Error(error);
}
