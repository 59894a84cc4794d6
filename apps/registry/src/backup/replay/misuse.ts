/**
 * Finds the uses of withdrawn credentials on a rolled-back store.
 *
 * Until a rollback is accepted, registries accept the credentials whose withdrawal the store has lost. An event that
 * needed such a credential is a *misuse*, and whatever a misuse created counts as withdrawn too. The log does not say
 * which of a user's logins made a change, so a change is a misuse if any withdrawn login could have made it.
 */
import { isDeepStrictEqual } from 'node:util';
import { POLICY_KEY, userKey } from '@xylem/pki';
import { isAdmin, readPolicy } from '@xylem/policy';
import * as z from 'zod';
import {
  FLEET_DEVICES_PREFIX,
  FLEET_TOKENS_PREFIX,
  decodeFleetDevice,
  decodeFleetToken,
  fleetDeviceKey,
  fleetTokenFingerprint,
} from '../../machines/fleet/records.ts';
import { decodePolicyRecord, policyTextKey } from '../../store/records/policy-record.ts';
import { listCandidateNames } from '../../accounts/scim/records.ts';
import type { RollbackRecord } from '../../store/checkpoints.ts';
import { decodeUser } from '../../store/records/user-record.ts';
import { WORKLOAD_RULES_PREFIX, decodeWorkloadRule } from '../../store/records/workload-records.ts';
import type { LoggedChange } from './logged-change.ts';
import type { RestoredStore } from './restored-store.ts';

export interface Misuses {
  /** Oldest first. */
  readonly events: readonly LoggedChange[];
  /** The users, as `user/NAME`, whose account someone may have reached with a withdrawn credential. */
  readonly users: ReadonlySet<string>;
  /** The machines that renewed with a key that a lost renewal had superseded. That may have been legitimate. */
  readonly doubtfulMachines: ReadonlySet<string>;
}

/** Limits the uses of a credential that count as misuses. */
interface Withdrawal {
  readonly fromMs?: number | undefined;
  readonly untilMs?: number | undefined;
  /** The fingerprint of the key whose holder may present a single-use credential again. */
  readonly exceptKey?: string | undefined;
}

/** An event can be logged this long after its change was stored. */
const LOGGING_DELAY_MS = 1_000;

const changeFields = z.object({
  key: z.string().optional(),
  yaml: z.string().optional(),
  groups: z.array(z.string()).optional(),
});

/**
 * @param events All events, oldest first, read before the replay edits `store`.
 * @param isLost Whether the store may lack an event's change.
 */
export function findMisuses(
  store: RestoredStore,
  events: readonly LoggedChange[],
  rollback: RollbackRecord,
  isLost: (event: LoggedChange) => boolean,
): Misuses {
  const tracer = new MisuseTracer(store, findEarliestService(store, rollback));
  tracer.withdrawExcessDevices(events);
  for (const event of events) if (!store.includes(event)) tracer.follow(event, isLost(event));
  return tracer.finish();
}

/**
 * Returns the earliest time at which a registry can have served the rolled-back store. A registry detects a rollback
 * before it serves only if it has its own checkpoint.
 */
function findEarliestService(store: RestoredStore, { lost, isFromRootProxy, detectedAtMs }: RollbackRecord): number {
  if (lost === undefined) return store.backupAtMs;
  return isFromRootProxy ? Math.min(detectedAtMs, lost.atMs + LOGGING_DELAY_MS) : detectedAtMs;
}

/** Whether an event only issues a login or a certificate, as opposed to changing a setting or a credential. */
export function isAuthentication({ kind }: LoggedChange): boolean {
  return /^(?:user\.(?:login|logout|signed-on|mfa|mfa-challenged)|identity\.(?:joined|renewed)|device\.requested|openid\.authorized)$/.test(
    kind,
  );
}

/**
 * Credentials are named by their type and an ID, such as `token 0a1b2c3d`. The type `actor` stands for everything with
 * which a user or a SCIM token can authenticate.
 */
class MisuseTracer {
  readonly #store: RestoredStore;
  readonly #servedFromMs: number;
  readonly #withdrawn = new Map<string, Withdrawal>();
  /** The tokens, approvals and rules that someone with valid credentials has added since the snapshot. */
  readonly #added = new Set<string>();
  readonly #misuses: LoggedChange[] = [];
  readonly #doubtfulMachines = new Set<string>();
  /** The keys of each machine's rightful holder, as far as the events show them. */
  readonly #keys = new Map<string, Set<string | undefined>>();
  /** The machines whose name was taken from an earlier holder. */
  readonly #contested = new Set<string>();
  /** The groups that lost events gave to users. */
  readonly #groups = new Map<string, { assigned?: readonly string[]; external?: readonly string[] }>();
  #lostPolicy: string | undefined;

  constructor(store: RestoredStore, servedFromMs: number) {
    this.#store = store;
    this.#servedFromMs = servedFromMs;
  }

  /** Withdraws the newest devices of each fleet token that the rollback let exceed its number of uses. */
  withdrawExcessDevices(events: readonly LoggedChange[]): void {
    const store = this.#store;
    const lost = new Map<string, string | undefined>();
    for (const { kind, subject, values } of events) {
      const id = kind === 'device.requested' ? subject : values.device;
      if (id !== undefined && store.get(fleetDeviceKey(id), String) === undefined) lost.set(id, values.token);
    }
    const spent = Map.groupBy(lost.values(), (fingerprint) => fingerprint);
    for (const { hash, uses, maxUses } of store.list(FLEET_TOKENS_PREFIX, decodeFleetToken).values()) {
      const excess = uses + (spent.get(fleetTokenFingerprint(hash))?.length ?? 0) - maxUses;
      if (excess <= 0) continue;
      const newest = [...store.list(FLEET_DEVICES_PREFIX, decodeFleetDevice).values()]
        .filter(({ token, requestedAtMs }) => token === hash && requestedAtMs >= store.backupAtMs)
        .sort((a, b) => b.requestedAtMs - a.requestedAtMs);
      for (const { id } of newest.slice(0, excess)) this.#withdraw(`device ${id}`);
    }
  }

  follow(event: LoggedChange, isLost: boolean): void {
    const isIssuance = event.kind === 'identity.joined' || event.kind === 'identity.renewed';
    const isMisuse = this.#needsWithdrawn(event) || (isIssuance && this.#isFromOtherHolder(event));
    if (isLost) this.#noteWithdrawal(event);
    if (isLost && !isMisuse) this.#noteRoles(event);
    const created = nameCreatedCredential(event);
    if (isMisuse) {
      this.#misuses.push(event);
      if (created !== undefined) this.#withdraw(created);
      if (isIssuance) this.#contested.add(event.subject);
      else if (this.#isWithdrawn(`login ${event.actor}`, event) || event.actor === event.subject)
        this.#withdraw(`actor ${event.actor}`);
    } else if (isIssuance) this.#noteIssuance(event, isLost);
    else if (created !== undefined && readActingUser(created) === undefined) {
      this.#added.add(created);
      // Adding a token or rule again cancels its withdrawal only if the store has the new record.
      const isStored = !isLost || (event.atMs > this.#servedFromMs && this.#isStoredRule(event));
      if (isStored || event.kind === 'device.approved') this.#withdrawn.delete(created);
    }
  }

  finish(): Misuses {
    const users = new Set([...this.#withdrawn.keys()].flatMap((credential) => readActingUser(credential) ?? []));
    return { events: this.#misuses, users, doubtfulMachines: this.#doubtfulMachines };
  }

  #withdraw(credential: string, withdrawal: Withdrawal = {}): void {
    this.#withdrawn.set(credential, withdrawal);
  }

  #isWithdrawn(credential: string, { atMs, values }: LoggedChange): boolean {
    const withdrawal = this.#withdrawn.get(credential);
    if (withdrawal === undefined) return false;
    const { fromMs = 0, untilMs = Infinity, exceptKey } = withdrawal;
    return atMs >= fromMs && atMs <= untilMs && (exceptKey === undefined || exceptKey !== values.keyFingerprint);
  }

  #needsWithdrawn(event: LoggedChange): boolean {
    if (event.atMs <= this.#servedFromMs) return false;
    if (listPresentedCredentials(event).some((each) => this.#isWithdrawn(each, event))) return true;
    return needsAdministrator(event) && this.#isDemoted(event.actor);
  }

  /** Whether lost events changed the policy or the user's groups, and the result does not make an administrator. */
  #isDemoted(actor: string): boolean {
    const [store, name, groups] = [this.#store, actor.slice('user/'.length), this.#groups.get(actor)];
    if (!actor.startsWith('user/') || (groups ?? this.#lostPolicy) === undefined) return false;
    const user = store.get(userKey(name), decodeUser);
    const outcome = readPolicy(this.#lostPolicy ?? readSnapshotPolicy(store));
    // Local administrators and the users of an external CA have no record.
    if (user === undefined || !outcome.ok) return false;
    const { assigned = user.groups, external = user.external?.groups ?? [] } = groups ?? {};
    return !isAdmin(outcome.policy, name, [...assigned, ...external]);
  }

  /** Whether a certificate went to someone other than the machine that holds a contested name. */
  #isFromOtherHolder(event: LoggedChange): boolean {
    const { kind, subject, values, atMs } = event;
    if (!this.#contested.has(subject)) return false;
    const presented = values.previousKeyFingerprint ?? readChange(event).key ?? values.keyFingerprint;
    if (presented !== undefined && this.#keys.get(subject)?.has(presented) === true) return false;
    if (kind === 'identity.renewed' && values.previousKeyFingerprint !== undefined) return true;
    return atMs > this.#servedFromMs && !listPresentedCredentials(event).some((each) => this.#added.has(each));
  }

  #noteIssuance(event: LoggedChange, isLost: boolean): void {
    const { kind, subject, values } = event;
    const isSameMachine = kind === 'identity.renewed' || values.awayMs !== undefined;
    const keys = (isSameMachine ? this.#keys.get(subject) : undefined) ?? new Set();
    this.#keys.set(subject, keys.add(values.keyFingerprint).add(readChange(event).key));
    const isTakeover = kind === 'identity.joined' && values.token !== undefined && (values.generation ?? 0) > 1;
    if (isLost && isTakeover) this.#contested.add(subject);
    if (values.previousKeyFingerprint === undefined) return;
    const previous = `certificate ${values.previousKeyFingerprint}`;
    if (event.atMs > this.#servedFromMs && this.#isWithdrawn(previous, event)) this.#doubtfulMachines.add(subject);
    else if (isLost) this.#withdraw(previous, { exceptKey: values.keyFingerprint });
  }

  #noteWithdrawal(event: LoggedChange): void {
    const { kind, subject, values } = event;
    if (subject.startsWith('user/')) this.#noteUserChange(event);
    else if (kind === 'identity.revoked') {
      this.#contested.add(subject);
      this.#keys.delete(subject);
    }
    const once = { exceptKey: values.keyFingerprint };
    if (values.idToken !== undefined) this.#withdraw(`id-token ${values.idToken}`, once);
    if (kind === 'identity.joined' && values.token !== undefined && values.device === undefined)
      this.#withdraw(`token ${values.token}`, once);
    else if (kind === 'identity.joined' && values.awayMs !== undefined) this.#withdraw(`device ${values.device}`, once);
    else if (kind === 'token.removed') this.#withdraw(`token ${subject}`);
    else if (kind === 'device.denied') this.#withdraw(`device ${subject}`);
    else if (kind === 'machine.changed' && values.unattendedReturn === false) this.#withdraw(`unattended ${subject}`);
    else if (kind === 'workload-rule.removed' || (kind === 'workload-rule.put' && !this.#isStoredRule(event)))
      this.#withdraw(`rule ${subject}`);
    else if (kind === 'api-key.added' && values.replaces !== undefined)
      this.#withdraw(`key ${values.replaces}`, { fromMs: values.replacedExpiresAtMs });
    else if (kind === 'scim-token.removed') this.#withdraw(`actor scim/${subject}`);
    else if (kind === 'scim.user') {
      const emails = values.email ? [{ value: values.email, type: 'work', primary: true }] : undefined;
      for (const name of listCandidateNames({ attributes: { userName: subject, emails, active: false } })) {
        if (values.active === true && values.action !== 'deleted') this.#withdrawn.delete(`sign-on user/${name}`);
        else this.#withdraw(`sign-on user/${name}`);
      }
    }
  }

  #noteUserChange(event: LoggedChange): void {
    const { kind, subject, values } = event;
    if (kind === 'user.removed' || kind === 'identity.revoked' || event.mayEndLogins === true)
      this.#withdraw(`actor ${subject}`);
    else if (kind === 'user.logout' && values.delegation === undefined) {
      const untilMs = Math.max(values.notAfterMs ?? Infinity, this.#withdrawn.get(`login ${subject}`)?.untilMs ?? 0);
      this.#withdraw(`login ${subject}`, { untilMs });
    } else if (kind === 'user.invitation' || kind === 'user.invited' || values.action === 'cancel-invitation')
      this.#withdraw(`link ${subject}`);
    else if (kind === 'user.passkeys' || values.action === 'add-totp' || values.action === 'remove-totp')
      // Adding a factor withdraws the right to log in without one.
      this.#withdraw(`factors ${subject}`);
    else if (values.method === 'recovery-code' || values.action === 'new-recovery-codes')
      this.#withdraw(`recovery-code ${subject}`);
  }

  #noteRoles(event: LoggedChange): void {
    const [{ kind, subject }, { groups, yaml }] = [event, readChange(event)];
    if (kind === 'policy.set') this.#lostPolicy = yaml ?? this.#lostPolicy;
    const known = this.#groups.get(subject);
    if (kind === 'user.groups-withdrawn') this.#groups.set(subject, { ...known, external: [] });
    else if (groups !== undefined && (kind === 'user.signed-on' || kind === 'user.put'))
      this.#groups.set(subject, { ...known, [kind === 'user.put' ? 'assigned' : 'external']: groups });
  }

  #isStoredRule({ subject, change }: LoggedChange): boolean {
    const stored = this.#store.get(`${WORKLOAD_RULES_PREFIX}${subject}`, decodeWorkloadRule);
    return stored !== undefined && isDeepStrictEqual({ ...Object(change), createdAtMs: stored.createdAtMs }, stored);
  }
}

function readChange({ change }: LoggedChange): z.output<typeof changeFields> {
  return changeFields.safeParse(change).data ?? {};
}

function readSnapshotPolicy(store: RestoredStore): string {
  const record = store.get(POLICY_KEY, decodePolicyRecord);
  if (record === undefined || record.setAtMs < store.backupAtMs) return record?.yaml ?? '';
  const version = record.history.find(({ setAtMs }) => setAtMs < store.backupAtMs);
  return (version && store.get(policyTextKey(version.text), String)) ?? '';
}

function needsAdministrator(event: LoggedChange): boolean {
  const { kind, actor, subject } = event;
  if (isAuthentication(event) || kind === 'user.published' || kind.startsWith('access.')) return false;
  return actor !== subject || kind === 'user.put' || kind === 'user.reset';
}

/** Returns the credentials with which someone may have caused an event. */
function listPresentedCredentials({ kind, actor, subject, values }: LoggedChange): readonly string[] {
  const [self, rule, idToken] = [`actor ${actor}`, `rule ${values.rule}`, `id-token ${values.idToken}`];
  switch (kind) {
    case 'identity.joined': {
      const unattended = values.unattended === true ? [`unattended ${subject}`] : [];
      return [`token ${values.token}`, `device ${values.device}`, rule, idToken, ...unattended];
    }
    case 'identity.renewed':
      // A device that repeats its join presents its token again. A workload may present its ID token again.
      return [`token ${values.token}`, rule];
    case 'user.login':
      return [self, `factors ${subject}`, `key ${values.key}`, rule, idToken];
    case 'user.mfa':
      return [self, `factors ${subject}`, `${values.method} ${subject}`];
    case 'user.invitation':
      return [self, `link ${subject}`];
    case 'user.signed-on':
      return [self, `sign-on ${subject}`];
    case 'user.logout':
    case 'user.mfa-challenged':
      return [];
    default:
      return [self, `login ${actor}`];
  }
}

/** Returns the credential that an event puts into the hands of its actor. */
function nameCreatedCredential({ kind, subject, values }: LoggedChange): string | undefined {
  if (kind === 'token.added') return `token ${subject}`;
  if (kind === 'device.approved') return `device ${subject}`;
  if (kind === 'workload-rule.put') return `rule ${subject}`;
  if (kind === 'api-key.added') return `key ${values.key}`;
  if (kind === 'scim-token.added') return `actor scim/${subject}`;
  return /^user\.(?:put|invited|reset|mfa-reset|reactivated)$/.test(kind) ? `actor ${subject}` : undefined;
}

/** Returns `user/NAME` if the credential stands for everything that this user does. */
function readActingUser(credential: string): string | undefined {
  const [kind, identity] = credential.split(' ');
  return kind === 'actor' && identity?.startsWith('user/') === true ? identity : undefined;
}
