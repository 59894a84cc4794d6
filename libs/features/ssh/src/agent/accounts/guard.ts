import { readFile } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import type { SshAccountSettings } from '@xylem/agent/config-keys/ssh-accounts';
import { nodeDialFailure } from '@xylem/agent/nodes/connect';
import type { NodeDialFailure } from '@xylem/agent/nodes/connect';
import { errorMessage } from '@xylem/base';
import type { ServiceAddress } from '@xylem/service';
import type { AuditLog } from '@xylem/audit';
import { abbreviateUserId, verifySshCertificate } from '@xylem/pki';
import { HELPER_TIMEOUT_MS, requestAccountCreation } from './account-requests.ts';
import { isLocked } from './marker.ts';
import type { CreatedAccount } from './marker.ts';
import type { AccountWatcher } from './watcher.ts';
import { createUnixAccount, hasUnixEntry } from './unix-accounts.ts';
import type { AccountCreationRequest } from './unix-accounts.ts';

/** An authorized dial whose client has announced the SSH login that it will attempt. */
export interface AnnouncedSshLogin extends AccountCreationRequest {
  readonly user: string;
  readonly delegate?: string | undefined;
  /** The node's full name, such as `web.berlin`. */
  readonly node: string;
  readonly port: number;
  readonly address: ServiceAddress;
}

interface AccountHolder {
  readonly user: string;
  readonly userId?: string;
}

const SSH_PORT = 22;
const LOOPBACK = /^(?:127(?:\.\d+){3}|localhost|::1)$/;

/**
 * Before an SSH login to the agent's own machine, checks that the account exists, and creates it if account creation is
 * enabled. A node counts as the agent's own machine if it has a loopback address and the local SSH server trusts the
 * node's CA.
 */
export class SshAccountGuard {
  readonly #settings: SshAccountSettings;
  readonly #audit: Pick<AuditLog, 'record'>;
  readonly #watcher: Pick<AccountWatcher, 'check' | 'checkFor' | 'find'> | undefined;
  /** Account lookups in progress, keyed by login name. Concurrent dials share a lookup. */
  readonly #pending = new Map<string, Promise<NodeDialFailure | undefined>>();

  /** @param watcher Undefined if account locking is turned off. */
  constructor(
    settings: SshAccountSettings,
    audit: Pick<AuditLog, 'record'>,
    watcher?: Pick<AccountWatcher, 'check' | 'checkFor' | 'find'>,
  ) {
    this.#watcher = watcher;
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
    // Accounts are looked up and created with Linux tools. On other systems, leave a missing account for the SSH server
    // to refuse.
    if (!isLocal || process.platform !== 'linux') return undefined;
    const authorities = await readFile(authoritiesFile, 'utf8').catch(() => '');
    const verified = verifySshCertificate(certificate, authorities, Date.now());
    if (verified?.node !== node) return undefined;
    if (verified.user !== user || !verified.logins.includes(login))
      return onMissing === 'ignore'
        ? undefined
        : nodeDialFailure('denied', `the SSH certificate does not grant ${user} this login`);
    const obstacle = await this.#findObstacle(login, verified);
    if (obstacle !== undefined) return nodeDialFailure('denied', obstacle);
    if (onMissing === 'ignore') return undefined;
    const running = this.#pending.get(login) ?? this.#ensureAccount(wanted).finally(() => this.#pending.delete(login));
    this.#pending.set(login, running);
    return running;
  }

  /**
   * Returns why the user cannot use an account that Xylem created, or undefined if there is no obstacle. Before
   * reporting an obstacle, checks the user's state at a registry, which may unlock the account.
   */
  async #findObstacle(login: string, holder: AccountHolder): Promise<string | undefined> {
    const watcher = this.#watcher;
    const account = await watcher?.find(login);
    if (watcher === undefined || account === undefined) return undefined;
    const isUnverified = account.marks.id === undefined && holder.userId !== undefined;
    if (!isUnverified && describeObstacle(account, holder) === undefined) return undefined;
    await Promise.race([watcher.checkFor(login), sleep(HELPER_TIMEOUT_MS, undefined, { ref: false })]);
    return describeObstacle((await watcher.find(login)) ?? account, holder);
  }

  async #ensureAccount(wanted: AnnouncedSshLogin): Promise<NodeDialFailure | undefined> {
    const { user, delegate, node, login, certificate } = wanted;
    if ((await hasUnixEntry('passwd', login)) !== false) return undefined;
    const { onMissing, authoritiesFile, helperSocket } = this.#settings;
    const missing = `the account ${login} does not exist on this node`;
    if (onMissing !== 'create') {
      const remedy = `an administrator can create it, or assign you another account: xylem users set ${user} --add-login ACCOUNT`;
      return nodeDialFailure('denied', `${missing}; ${remedy}`);
    }
    const details = delegate === undefined ? undefined : { delegate };
    const entry = { kind: 'account.created', actor: `user/${user}`, subject: `${login}@${node}` } as const;
    try {
      if (helperSocket === undefined) await createUnixAccount({ login, certificate }, authoritiesFile);
      else await requestAccountCreation(helperSocket, { login, certificate });
      this.#audit.record({ ...entry, outcome: 'done', ...(details && { details }) });
      void this.#watcher?.check();
      return undefined;
    } catch (error) {
      const cause = errorMessage(error).slice(0, 160);
      this.#audit.record({ ...entry, outcome: 'failed', details: { ...details, cause } });
      return nodeDialFailure('denied', `${missing} and cannot be created: ${cause}`);
    }
  }
}

function describeObstacle(account: CreatedAccount, { user, userId }: AccountHolder): string | undefined {
  const { id, state } = account.marks;
  const isSuccessor =
    account.user === user && id !== undefined && userId !== undefined && abbreviateUserId(id) !== userId;
  const subject = `the account ${account.login} on this node`;
  const remedy = 'an administrator can delete or reassign the account';
  if (isSuccessor && state !== 'shared') return `${subject} belongs to an earlier user named ${user}; ${remedy}`;
  if (!isLocked(account)) return undefined;
  return account.user === user
    ? `${subject} has not been unlocked yet; try again, or ask an administrator to read the agent's log`
    : `${subject} is locked, because the user for whom it was created is removed or disabled; ${remedy}`;
}
