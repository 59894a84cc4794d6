import type { AuditLog } from '@xylem/audit';
import { RegistryRequestError, notFoundError } from '@xylem/operations/errors';
import {
  IDENTITIES_PREFIX,
  decodeIdentity,
  TRUST_KEY,
  WORKLOAD_KEY_PREFIX,
  activeRoot,
  findRotationBlockers,
  decodeTrust,
  needsNewRoot,
  rollBackRotation,
  advanceRotation,
  compareUnchanged,
  createRootCa,
} from '@xylem/pki';
import type { CertificateHolder, IdentityRecord, TransactionPlan, TrustRecord, TrustRoot } from '@xylem/pki';
import type { IdentityStore } from '../identities/identities.ts';
import type { Collection, StoredRecord } from '../../store/collection.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { commitAudited, mergeTransactions, planWrite } from '../../store/transaction.ts';
import type { ChangeEntry } from '../../store/transaction.ts';
import { isCompromised, markCompromised, openRetiredRoots, predictReturns, retireRoot } from './retired-roots.ts';
import type { RetiredRoot, ReturnOutcome } from './retired-roots.ts';
import { leftBehindError } from './rotation-refusal.ts';
import type { LaggingService, LeftBehind } from './rotation-refusal.ts';
import { REPLACEMENT_NOTICE_MS, SSH_REPLACEMENT_KEY, findSshSecret } from './ssh-secrets.ts';
import type { Roots } from './ssh-secrets.ts';

export interface CaRotationDeps {
  readonly store: RegistryStore;
  readonly domain: string;
  readonly identities: IdentityStore;
  readonly audit: AuditLog;
  readonly listLogins: () => Promise<readonly CertificateHolder[]>;
  /** Tells how long an agent has been offline. */
  readonly describeAgent: (mirror: RegistryStore['mirror'], agent: IdentityRecord) => { readonly absentMs: bigint };
  /** Whether an identity is that of a replica that has shut down. */
  readonly isRetired: (identity: string) => boolean;
  /** Returns the wall-clock time in milliseconds. */
  readonly now: () => number;
}

export interface RotationState extends Roots {
  /** The identities that block the next step of the rotation. */
  readonly behind: LeftBehind;
  /** The services in `behind` or, between rotations, those that still have a certificate from a removed root. */
  readonly lagging: readonly LaggingService[];
}

export interface RotationResult extends RotationState {
  /** The services that a forced change left behind. */
  readonly leftBehind: readonly LaggingService[];
  readonly hasNewSshKeys: boolean;
}

type Direction = 'forward' | 'back';

/** Matches a fingerprint, or a prefix at least as long as the one that `xylem ca status` shows. */
const FINGERPRINT = /^[0-9a-f]{16,64}$/;

/** Steps through a root CA rotation. Methods reject with a RegistryRequestError, a StoreDownError or an AuditError. */
export class CaRotation {
  readonly retiredRoots: Collection<RetiredRoot>;
  readonly #deps: CaRotationDeps;

  constructor(deps: CaRotationDeps) {
    this.#deps = deps;
    this.retiredRoots = openRetiredRoots(deps.store);
  }

  async describe(): Promise<RotationState> {
    const { record: trust } = await this.#read();
    return this.#describe({ trust, retired: await this.retiredRoots.list() });
  }

  /** Lists the current and the retired roots, for verifying old signatures. */
  async listEveryRoot(): Promise<Record<'trusted' | 'compromised', readonly { pem: string }[]>> {
    // Read the trust record first, so that a root that is retired concurrently appears in at least one of the two
    // reads.
    const { record: trust } = await this.#deps.store.read(TRUST_KEY, decodeTrust);
    const retired = await this.retiredRoots.list();
    return {
      trusted: [...(trust?.roots ?? []), ...retired.filter((root) => !isCompromised(root))],
      compromised: retired.filter(isCompromised),
    };
  }

  /** Moves one phase forward or back. Unless `force` is set, rejects if any identity would be left behind. */
  async step(direction: Direction, force: boolean, actor: string, newSshKeys = false): Promise<RotationResult> {
    const read = await this.#read();
    const before = { trust: read.record, retired: await this.retiredRoots.list() };
    const isLastStep = direction === 'forward' && before.trust.phase === 'signing';
    if (newSshKeys && !isLastStep) {
      const remedy = 'run xylem ca rotate without --new-ssh-keys until the phase is signing, then repeat this command';
      throw new RegistryRequestError('invalid', 'only the last step of a rotation can replace the SSH keys', remedy);
    }
    const after = await this.#move(before, direction, isLastStep && !newSshKeys);
    const left = await this.#findBehind(before.trust, direction, after);
    const subject = `${before.trust.phase} to ${after.trust.phase}`;
    return this.#change(read, before, after, left, force, { kind: 'authority.rotated', actor, subject });
  }

  /** If the active root has expired, takes all the steps to a valid root at once, and leaves every identity behind. */
  async replaceExpired(actor: string): Promise<void> {
    const read = await this.#read();
    const isExpired = ({ trust }: Roots): boolean => this.#deps.now() > activeRoot(trust).notAfterMs;
    const before = { trust: read.record, retired: await this.retiredRoots.list() };
    if (!isExpired(before)) return;
    let after: Roots = before;
    while (isExpired(after) || after.trust.phase !== 'steady')
      after = await this.#move(after, 'forward', after.trust.phase === 'signing');
    const left = { services: this.#describeServices(await this.#listServices(), after), users: [], usersUntilMs: 0 };
    const subject = `${before.trust.phase} to ${after.trust.phase}`;
    await this.#change(read, before, after, left, true, { kind: 'authority.rotated', actor, subject });
  }

  /**
   * Declares the key of a root compromised. A root that is still trusted is removed, which ends the rotation. Unless
   * `force` is set, rejects if any identity would be left behind.
   */
  async distrust(fingerprint: string, force: boolean, actor: string): Promise<RotationResult> {
    const read = await this.#read();
    const before = { trust: read.record, retired: await this.retiredRoots.list() };
    const root = findRoot(before, fingerprint);
    const state = 'state' in root ? root.state : undefined;
    if (state === 'active') {
      const remedy = 'run xylem ca rotate until the phase is signing, then repeat this command';
      throw new RegistryRequestError('invalid', `the root ${fingerprint} still signs all certificates`, remedy);
    }
    const direction = state === 'previous' ? 'forward' : 'back';
    const { trust, retired } = state === undefined ? before : await this.#move(before, direction);
    const mark = (each: RetiredRoot): RetiredRoot =>
      each.fingerprint === root.fingerprint ? markCompromised(each) : each;
    const after = { trust, retired: retired.map(mark) };
    const left = await this.#findBehind(before.trust, direction, after);
    const [was, is] = [this.#predict(before), this.#predict(after)];
    const stranded = (await this.#listServices()).filter((each) => mayFollow(was(each)) && !mayFollow(is(each)));
    const behind = state === undefined ? { services: [], users: [], usersUntilMs: 0 } : left;
    const named = new Set(behind.services.map(({ identity }) => identity));
    const others = stranded.filter(({ identity }) => !named.has(identity));
    const services = [...this.#describeServices(others, after), ...behind.services];
    const entry = { kind: 'authority.distrusted', actor, subject: root.fingerprint } as const;
    return this.#change(read, before, after, { ...behind, services }, force, entry);
  }

  async #change(
    read: StoredRecord<TrustRecord>,
    before: Roots,
    after: Roots,
    left: LeftBehind,
    force: boolean,
    entry: Pick<ChangeEntry, 'kind' | 'actor' | 'subject'>,
  ): Promise<RotationResult> {
    const count = left.services.length + left.users.length;
    if (count > 0 && !force) throw leftBehindError(left);
    const stranded = left.services.filter(({ outcome }) => outcome !== 'follows').length;
    const hasNewSshKeys = findSshSecret(before).secret !== findSshSecret(after).secret;
    const details = {
      generation: after.trust.generation,
      forced: count > 0,
      behind: count,
      stranded,
      ...(hasNewSshKeys && { newSshKeys: true }),
    };
    const writes = after.retired
      .filter((root) => !before.retired.includes(root))
      .map((root) => this.retiredRoots.planCreation(root.fingerprint, root));
    if (hasNewSshKeys) {
      const value = String(this.#deps.now());
      const notice = { type: 'putFor', key: SSH_REPLACEMENT_KEY, value, ttlMs: REPLACEMENT_NOTICE_MS } as const;
      writes.push({ compares: [], steps: [notice] });
    }
    // Comparing the trust record is enough: only a rotation step creates a retired root, and later writes only mark it
    // as compromised.
    const plan: TransactionPlan = {
      ...mergeTransactions(...(after.trust === before.trust ? [] : [planWrite(read, after.trust)]), ...writes),
      compares: [compareUnchanged(read)],
    };
    if (!(await commitAudited(this.#deps, plan, { ...entry, details })))
      throw new RegistryRequestError(
        'unavailable',
        'the CA rotation phase was changed concurrently',
        'check the current phase: xylem ca status',
      );
    return { ...(await this.#describe(after)), leftBehind: left.services, hasNewSshKeys };
  }

  /** Returns the roots after a step. A root that the step removes signs its hand-over, because its key is deleted. */
  async #move({ trust, retired }: Roots, direction: Direction, keepsSshKeys = false): Promise<Roots> {
    const made = direction === 'forward' && needsNewRoot(trust) ? await createRootCa(this.#deps.domain) : undefined;
    const next = direction === 'forward' ? advanceRotation(trust, made) : rollBackRotation(trust);
    if (next === undefined) throw new RegistryRequestError('invalid', 'no CA rotation is in progress', '');
    // A restore can bring back a root that is recorded as compromised. Keep that record instead of signing a new
    // hand-over.
    const known = new Set([...next.roots, ...retired.filter(isCompromised)].map(({ fingerprint }) => fingerprint));
    const removed = trust.roots.filter(({ fingerprint }) => !known.has(fingerprint));
    const kept = keepsSshKeys && { ssh: findSshSecret({ trust, retired }) };
    const added = removed.map((root) => ({ ...retireRoot(trust, root, this.#deps.now()), ...kept }));
    return { trust: next, retired: [...retired, ...added] };
  }

  async #read(): Promise<StoredRecord<TrustRecord>> {
    const { record, ...read } = await this.#deps.store.read(TRUST_KEY, decodeTrust);
    if (record === undefined)
      throw new RegistryRequestError('unavailable', 'the store has no CA record', 'restart a registry');
    return { ...read, record };
  }

  async #describe(roots: Roots): Promise<RotationState> {
    const { trust } = roots;
    if (trust.phase !== 'steady') {
      const behind = await this.#findBehind(trust, 'forward', await this.#move(roots, 'forward'));
      return { ...roots, behind, lagging: behind.services };
    }
    // Problem checks ask for this state regularly, so skip the records of trusted roots without decoding them.
    const isTrusted = (text: string): boolean =>
      trust.roots.some(({ fingerprint }) => text.includes(`"root":"${fingerprint}"`));
    const away = this.#deps.store.mirror
      .range(IDENTITIES_PREFIX)
      .flatMap(({ value }) => (isTrusted(value) ? [] : (decodeIdentity(value) ?? [])))
      .filter((each) => each.root !== '' && this.#mayConnect(each) && !this.#deps.isRetired(each.identity));
    const behind = { services: [], users: [], usersUntilMs: 0 };
    return { ...roots, behind, lagging: this.#describeServices(away, roots) };
  }

  async #findBehind(trust: TrustRecord, direction: Direction, after: Roots): Promise<LeftBehind> {
    const { listLogins, isRetired, now } = this.#deps;
    const records = await this.#listServices();
    const holders = [...records, ...(await listLogins())];
    const { members, ...users } = findRotationBlockers(trust, holders, direction, now());
    const names = new Set(members);
    const predict = this.#predict(after);
    // A root proxy with an expired certificate is not serving, and most were scaled away. One that returns can follow.
    const isDispensable = (record: IdentityRecord): boolean =>
      record.identity.startsWith('proxy/') &&
      (record.notAfterMs < now() || isRetired(record.identity)) &&
      predict(record) === 'follows';
    const behind = records.filter((record) => names.has(record.identity) && !isDispensable(record));
    return { ...users, services: this.#describeServices(behind, after) };
  }

  async #listServices(): Promise<readonly IdentityRecord[]> {
    return (await this.#deps.identities.list()).filter((each) => this.#mayConnect(each));
  }

  /** Whether the record is of an agent or root proxy that may connect again. */
  #mayConnect({ identity, revoked, key, notAfterMs, followsHandovers }: IdentityRecord): boolean {
    // Skip expired agents that join with ID tokens. They can rejoin without their certificate, and most are pods that
    // no longer exist.
    const rejoins = key.startsWith(WORKLOAD_KEY_PREFIX) && notAfterMs < this.#deps.now() && followsHandovers === true;
    return !identity.startsWith('user/') && revoked === undefined && !rejoins;
  }

  #predict({ trust, retired }: Roots): ReturnType<typeof predictReturns> {
    return predictReturns(trust, retired, this.#deps.now());
  }

  #describeServices(records: readonly IdentityRecord[], roots: Roots): readonly LaggingService[] {
    const { store, describeAgent, now } = this.#deps;
    const predict = this.#predict(roots);
    const services = records.map((record) => {
      const { identity, issuedAtMs } = record;
      const agent = identity.startsWith('leaf/') ? describeAgent(store.mirror, record) : undefined;
      const lastSeenMs = agent === undefined ? issuedAtMs : now() - Number(agent.absentMs);
      return { identity, lastSeenMs, outcome: predict(record) };
    });
    return services.toSorted((a, b) => Number(a.outcome === 'follows') - Number(b.outcome === 'follows'));
  }
}

function mayFollow(outcome: ReturnOutcome): boolean {
  return outcome === 'follows' || outcome === 'unverified-key';
}

function findRoot({ trust, retired }: Roots, text: string): TrustRoot | RetiredRoot {
  const prefix = text.toLowerCase().replace(/^sha256:/, '');
  const remedy = 'copy it from xylem ca status';
  if (!FINGERPRINT.test(prefix))
    throw new RegistryRequestError('invalid', 'invalid root fingerprint; expected 16 to 64 hex digits', remedy);
  const root = [...trust.roots, ...retired].find(({ fingerprint }) => fingerprint.startsWith(prefix));
  if (root !== undefined) return root;
  const detail = `no trusted or retired root has the fingerprint ${prefix}, so nothing that it signed is accepted`;
  throw notFoundError('invalid', detail, remedy);
}
