/** Decides from one registry's audit log who may use a rolled-back store. See store/rollback-hold.ts. */
import { POLICY_KEY, REVOCATIONS_PREFIX, TRUST_KEY, USERS_PREFIX, identityKey, revocationKey } from '@xylem/pki';
import { isAdmin, readPolicy } from '@xylem/policy';
import type { Policy } from '@xylem/policy';
import type { SnapshotRecord } from '@xylem/store';
import * as z from 'zod';
import { RETIRED_ROOTS_PREFIX } from '../certificates/ca/retired-roots.ts';
import { decodePolicyRecord } from '../store/records/policy-record.ts';
import { decodeUser } from '../store/records/user-record.ts';
import { getServiceAccountId } from '../store/records/workload-records.ts';
import type { Backup } from './archive.ts';
import type { LoggedChange } from './replay/logged-change.ts';
import { RestoredStore } from './replay/restored-store.ts';

const USER_REVOCATIONS = revocationKey('user/');

const roleChange = z.object({ yaml: z.string().optional(), groups: z.array(z.string()).optional() });

/** Returns the users whose logins a replay ends. `changed` is the records that the replay added or edited. */
export function listRevokedUsers(changed: readonly SnapshotRecord[]): string[] {
  return changed.flatMap(({ key }) => (key.startsWith(USER_REVOCATIONS) ? key.slice(USER_REVOCATIONS.length) : []));
}

/**
 * Selects the part of a replay that cannot wait for the acceptance, because the hold does not cover it: the revocations
 * of machines, single logins and root CAs. No other log can cancel these.
 */
export function selectUrgent(changed: readonly SnapshotRecord[]): readonly SnapshotRecord[] {
  const revoked = changed.flatMap(({ key }) =>
    key.startsWith(REVOCATIONS_PREFIX) && !key.startsWith(USER_REVOCATIONS) ? key.slice(REVOCATIONS_PREFIX.length) : [],
  );
  const keys = new Set([TRUST_KEY, ...revoked.flatMap((identity) => [revocationKey(identity), identityKey(identity)])]);
  return changed.filter(({ key }) => keys.has(key) || key.startsWith(RETIRED_ROOTS_PREFIX));
}

/**
 * Returns the people who are administrators in the store, and who kept that role and their second factors through all
 * later events. An event can only remove a name, so a forged one admits nobody.
 *
 * @param events The logged changes, oldest first, including those that may have failed.
 */
export function listLastingAdmins(
  backup: Pick<Backup, 'records' | 'createdAtMs'>,
  events: readonly LoggedChange[],
): string[] {
  const store = new RestoredStore(backup, Date.now());
  const saved = store.get(POLICY_KEY, decodePolicyRecord);
  // Someone with a withdrawn credential may have changed the store before the rollback was detected.
  let policy = saved !== undefined && saved.setAtMs < store.backupAtMs ? parse(saved.yaml) : undefined;
  const users = new Map([...store.list(USERS_PREFIX, decodeUser).values()].map((user) => [user.name, user]));
  // The users of an external CA have no record.
  const named = (policy?.admins ?? []).flatMap((each) =>
    each.kind === 'user' ? each.user : each.kind === 'group' ? (policy?.groups.get(each.group) ?? []) : [],
  );
  const admins = new Map<string, { assigned: readonly string[]; external: readonly string[] }>();
  for (const name of [...users.keys(), ...named]) {
    const user = users.get(name);
    if (user?.disabled !== true && getServiceAccountId(user) === undefined)
      admins.set(name, { assigned: user?.groups ?? [], external: user?.external?.groups ?? [] });
  }
  const dropDemoted = (): void => {
    for (const [name, { assigned, external }] of admins)
      if (policy === undefined || !isAdmin(policy, name, [...assigned, ...external])) admins.delete(name);
  };
  dropDemoted();
  for (const event of events) {
    const { kind, subject, values } = event;
    const name = subject.startsWith('user/') ? subject.slice('user/'.length) : '';
    const [held, { yaml, groups = [] } = {}] = [admins.get(name), roleChange.safeParse(event.change).data];
    if (kind === 'policy.set' && (values.version ?? Infinity) > (saved?.version ?? 0)) policy = parse(yaml);
    else if (held === undefined || store.includes(event)) continue;
    else if (kind === 'user.put' && (users.get(name)?.changedAtMs ?? 0) >= store.backupAtMs) admins.delete(name);
    else if (kind === 'user.put') held.assigned = groups;
    else if (kind === 'user.signed-on' || kind === 'user.groups-withdrawn') held.external = groups;
    else if (changesFactors(event)) admins.delete(name);
    dropDemoted();
  }
  return [...admins.keys()];
}

/** Adding a factor withdraws the right to log in without one. */
function changesFactors({ kind, values: { action, method } }: LoggedChange): boolean {
  const isTotp = action === 'add-totp' || action === 'remove-totp' || action === 'new-recovery-codes';
  return kind === 'user.passkeys' || isTotp || method === 'recovery-code';
}

function parse(yaml: string | undefined): Policy | undefined {
  const outcome = yaml === undefined ? undefined : readPolicy(yaml);
  return outcome?.ok === true ? outcome.policy : undefined;
}
