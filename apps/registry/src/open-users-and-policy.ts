import { setTimeout as sleep } from 'node:timers/promises';
import { errorMessage } from '@xylem/base';
import type { AuditLog } from '@xylem/audit';
import { TextFileError, readTextFile } from '@xylem/platform/read-text';
import { formatPolicyProblem, readPolicy } from '@xylem/policy';
import { OperatingError, EVENT } from '@xylem/service';
import type { Telemetry } from '@xylem/service';
import type { RegistryStore } from './store/registry-store.ts';
import type { RollbackHold } from './store/rollback-hold.ts';
import type { RegistrySettings } from './config.ts';
import { ActivePolicy } from './access/policy/active-policy.ts';
import { checkNoInheritance } from './access/policy/name-reuse.ts';
import { FactorStore } from './accounts/mfa/factors.ts';
import { InvitationService } from './accounts/users/invitations.ts';
import { OwnCredentials } from './accounts/users/own-credentials.ts';
import { PasswordHasher } from './accounts/users/passwords.ts';
import type { PasswordCost } from './accounts/users/passwords.ts';
import { PolicyStore } from './access/policy/policies.ts';
import { getServerNameSettings } from './access/policy/server-names.ts';
import { PublicationService } from './access/publications/publications.ts';
import type { ListAgents } from './access/requests/request-coverage.ts';
import { Receivers } from './cluster/notifications/receivers.ts';
import { readSecretFiles } from './cluster/notifications/webhook.ts';
import { AccessRequestService } from './access/requests/requests.ts';
import { ScimService } from './accounts/scim/service.ts';
import { checkFirstSignOn } from './accounts/sso/first-sign-on.ts';
import { findLapseMs } from './accounts/sso/sign-on-lapse.ts';
import { ServiceAccountStore } from './accounts/workloads/service-accounts.ts';
import { UserDirectory } from './accounts/users/user-directory.ts';
import { UserStore } from './accounts/users/users.ts';
import { WorkloadRuleStore } from './accounts/workloads/workload-rules.ts';
import type { RegistryServices } from './api/services.ts';

export type UsersAndPolicy = Pick<
  RegistryServices,
  | 'users'
  | 'directory'
  | 'passwords'
  | 'invitations'
  | 'ownCredentials'
  | 'factors'
  | 'serviceAccounts'
  | 'workloadRules'
  | 'scim'
  | 'hasSingleSignOn'
  | 'policies'
  | 'activePolicy'
  | 'publications'
  | 'requests'
  | 'receivers'
>;

interface OpenedUsersAndPolicy {
  readonly services: UsersAndPolicy;
  /** Rejects with an OperatingError if the webhook's files are unusable. */
  check(): Promise<void>;
  /**
   * Stores the initial policy in the background, once the store is reachable. An existing policy is kept. Safe to call
   * more than once.
   */
  readonly start: () => void;
  close(): void;
}

export interface UsersAndPolicyOptions {
  readonly settings: RegistrySettings;
  readonly records: RegistryStore;
  readonly audit: AuditLog;
  readonly telemetry: Telemetry;
  readonly listAgents: ListAgents;
  readonly findHold: () => RollbackHold | undefined;
  /** Overrides the scrypt cost, to speed up tests. */
  readonly passwordCost?: PasswordCost | undefined;
}

const RETRY_MS = 1_000;

/** Creates the services that keep users and the policy. Throws an OperatingError that lists every problem if `policy.file` is invalid. */
export function openUsersAndPolicy(options: UsersAndPolicyOptions): OpenedUsersAndPolicy {
  const { settings, records, audit, telemetry, findHold } = options;
  const first = settings.policy?.file === undefined ? undefined : readInitialPolicy(settings.policy.file);
  const now = (): number => Date.now();
  const passwords = new PasswordHasher(options.passwordCost);
  const serverNames = getServerNameSettings(settings);
  const activePolicy = new ActivePolicy(records.mirror, {
    serverNames,
    now,
    findHold,
    onNotice: (detail) => telemetry.log.warn(EVENT.policyWarning, { detail }),
    hasLapsed: (user) => now() >= findLapseMs(records.mirror, user),
    onUnreadable: (detail) => telemetry.log.error(EVENT.policyUnreadable, { detail }),
  });
  const [closed, { userTtlMs }] = [new AbortController(), settings.authority];
  const shared = { ...serverNames, store: records, audit, now };
  const users: UserStore = new UserStore({
    ...shared,
    passwords,
    userTtlMs,
    checkExternalUser: (login) => checkFirstSignOn({ store: records, users, activePolicy }, login),
    checkNewName: (name) => checkNoInheritance(records, name),
    releaseServiceAccount: (name, actor): Promise<void> => workloadRules.removeForAccount(name, actor),
  });
  const policies = new PolicyStore({ ...shared, unpublish: users.unpublish.bind(users) });
  const workloadRules = new WorkloadRuleStore({ store: records, users, audit, root: settings.root ?? '', userTtlMs });
  const directory = new UserDirectory(records, (detail) => telemetry.log.warn(EVENT.authorityFailed, { detail }));
  const receivers = new Receivers({ settings, store: records, audit, telemetry, directory, activePolicy });
  const requests = new AccessRequestService({
    store: records,
    activePolicy,
    audit,
    listAgents: options.listAgents,
    outbox: receivers.outbox,
  });
  const factors = new FactorStore({ store: records, users, audit, now });
  const services = {
    users,
    directory,
    factors,
    requests,
    publications: new PublicationService({ users, directory, activePolicy, hosts: serverNames.hosts }),
    invitations: new InvitationService({ users, passwords, audit, now }),
    serviceAccounts: new ServiceAccountStore({ store: records, users, passwords, audit }),
    workloadRules,
    scim: new ScimService({ store: records, users, factors, activePolicy, audit }),
    ownCredentials: new OwnCredentials(users, passwords),
    hasSingleSignOn: settings.oidc !== undefined,
    passwords,
    policies,
    activePolicy,
    receivers,
  };
  return {
    services,
    check: () => checkWebhookFiles(settings),
    start() {
      if (first !== undefined) void storeInitialPolicy(policies, first, telemetry, closed.signal);
    },
    close() {
      closed.abort();
      directory.close();
      requests.close();
      receivers.close();
      activePolicy.close();
    },
  };
}

async function checkWebhookFiles({ accessRequests }: RegistrySettings): Promise<void> {
  if (accessRequests?.webhook === undefined) return;
  await readSecretFiles(accessRequests.webhook).catch((error: unknown) => {
    throw new OperatingError(errorMessage(error), { cause: error });
  });
}

function readInitialPolicy(file: string): string {
  let yaml: string;
  try {
    yaml = readTextFile(file);
  } catch (error) {
    throw error instanceof TextFileError ? new OperatingError(`policy.file ${error.message}`) : error;
  }
  const outcome = readPolicy(yaml);
  if (outcome.ok) return yaml;
  throw new OperatingError(`policy.file ${file}: ${outcome.problems.map(formatPolicyProblem).join('; ')}`);
}

async function storeInitialPolicy(
  policies: PolicyStore,
  yaml: string,
  { log }: Telemetry,
  closed: AbortSignal,
): Promise<void> {
  for (let logged = false; !closed.aborted; logged = true) {
    try {
      if (await policies.initialise(yaml, 'policy.file')) log.info(EVENT.policySet, { version: 1, by: 'policy.file' });
      return;
    } catch (error) {
      const detail = errorMessage(error);
      if (!logged && !closed.aborted) log.warn(EVENT.policyDelayed, { detail });
    }
    await sleep(RETRY_MS, undefined, { signal: closed }).catch(() => undefined);
  }
}
