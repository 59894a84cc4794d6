import { setTimeout as sleep } from 'node:timers/promises';
import { messageOf } from '@xylem/base';
import type { AuditLog } from '@xylem/trust/audit';
import { TextFileError, readTextFile } from '@xylem/trust/pki';
import { problemText, readPolicy } from '@xylem/trust/policy';
import { OperatingError, EVENT } from '@xylem/service';
import type { Telemetry } from '@xylem/service';
import type { AuthorityStore } from '../state/registry-store.ts';
import { pageNamesOf } from '../config.ts';
import type { RegistrySettings } from '../config.ts';
import { PolicyInForce } from './active-policy.ts';
import { creationWarnings, namesEverLoggedIn } from './name-reuse.ts';
import { Passwords } from './passwords.ts';
import type { PasswordCost } from './passwords.ts';
import { Policies } from './policies.ts';
import { Publications } from './publications.ts';
import { Users } from './users.ts';

/** The services that manage users, the policy and publications. */
export interface Access {
  readonly users: Users;
  readonly passwords: Passwords;
  readonly policies: Policies;
  readonly inForce: PolicyInForce;
  readonly publications: Publications;
  /** Stores the initial policy, if there is none, once the store is reachable. Safe to call more than once. */
  start(): void;
  close(): void;
}

export interface AccessOptions {
  readonly settings: RegistrySettings;
  readonly records: AuthorityStore;
  readonly audit: AuditLog;
  readonly telemetry: Telemetry;
  /** Overrides the scrypt cost, to speed up tests. */
  readonly passwordCost?: PasswordCost | undefined;
}

const RETRY_MS = 1_000;

/** Creates the access services. Throws an OperatingError that lists every problem if `policy.file` is invalid. */
export function openAccess({ settings, records, audit, telemetry, passwordCost }: AccessOptions): Access {
  const first = settings.policy?.file === undefined ? undefined : readFirstPolicy(settings.policy.file);
  const now = (): number => Date.now();
  const passwords = new Passwords(passwordCost);
  const policies = new Policies({ store: records, audit, now });
  const warn = (detail: string): void => telemetry.log.warn(EVENT.policyWarning, { detail });
  const inForce = new PolicyInForce(records.mirror, {
    now,
    onNotice: warn,
    onUnreadable: (detail) => telemetry.log.error(EVENT.policyUnreadable, { detail }),
  });
  const closed = new AbortController();
  const onExternalUser = (name: string): void => {
    const warnings = creationWarnings(inForce.rules.policy, name);
    if (warnings.length > 0 && namesEverLoggedIn(records.mirror).includes(name)) warn(warnings.join('; '));
  };
  const { userTtlMs } = settings.authority;
  const users = new Users({ store: records, passwords, audit, now, userTtlMs, onExternalUser });
  return {
    users,
    publications: new Publications({ users, inForce, hosts: pageNamesOf(settings) }),
    passwords,
    policies,
    inForce,
    start() {
      if (first !== undefined) void setFirst(policies, first, telemetry, closed.signal);
    },
    close() {
      closed.abort();
      inForce.close();
    },
  };
}

function readFirstPolicy(file: string): string {
  let yaml: string;
  try {
    yaml = readTextFile(file);
  } catch (error) {
    throw error instanceof TextFileError ? new OperatingError(`policy.file ${error.message}`) : error;
  }
  const outcome = readPolicy(yaml);
  if (outcome.ok) return yaml;
  throw new OperatingError(`policy.file ${file}: ${outcome.problems.map(problemText).join('; ')}`);
}

async function setFirst(policies: Policies, yaml: string, { log }: Telemetry, closed: AbortSignal): Promise<void> {
  for (let told = false; !closed.aborted; told = true) {
    try {
      if (await policies.initialise(yaml, 'policy.file')) log.info(EVENT.policySet, { version: 1, by: 'policy.file' });
      return;
    } catch (error) {
      const detail = messageOf(error);
      if (!told && !closed.aborted) log.warn(EVENT.policyDelayed, { detail });
    }
    await sleep(RETRY_MS, undefined, { signal: closed }).catch(() => undefined);
  }
}
