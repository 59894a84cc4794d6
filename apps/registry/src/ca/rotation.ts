import type { AuditLog } from '@xylem/audit';
import {
  TRUST_KEY,
  findRotationBlockers,
  decodeTrust,
  encodeRecord,
  needsNewRoot,
  rollBackRotation,
  advanceRotation,
  compareUnchanged,
  createRootCa,
} from '@xylem/pki';
import type { RotationBlockers, TrustRecord } from '@xylem/pki';
import { runAudited } from '../store/audited-change.ts';
import { LoginStore } from '../login/login-records.ts';
import type { IdentityStore } from './identities.ts';
import { RegistryRequestError } from '../errors.ts';
import type { RegistryStore } from '../store/registry-store.ts';

export interface CaRotationDeps {
  readonly store: RegistryStore;
  readonly domain: string;
  readonly identities: IdentityStore;
  readonly audit: AuditLog;
  /** Returns the wall-clock time in milliseconds. */
  readonly now: () => number;
}

export interface RotationState {
  readonly trust: TrustRecord;
  /** The identities that would lose access if the rotation advanced now. */
  readonly behind: RotationBlockers;
}

const MAX_LISTED = 5;

/** Steps through a root CA rotation. Methods reject with a RegistryRequestError, a StoreDownError or an AuditError. */
export class CaRotation {
  readonly #deps: CaRotationDeps;

  constructor(deps: CaRotationDeps) {
    this.#deps = deps;
  }

  async describe(): Promise<RotationState> {
    const { record } = await this.#read();
    return { trust: record, behind: await this.#behind(record, 'forward') };
  }

  /** Moves one phase forward or back. Unless `force` is set, rejects if any identity would lose access. */
  async step(direction: 'forward' | 'back', force: boolean, actor: string): Promise<RotationState> {
    const { store, audit, domain } = this.#deps;
    const read = await this.#read();
    const left = await this.#behind(read.record, direction);
    const count = left.members.length + left.users.length;
    if (count > 0 && !force) throw tooEarly(left);
    const made = direction === 'forward' && needsNewRoot(read.record) ? await createRootCa(domain) : undefined;
    const next = direction === 'forward' ? advanceRotation(read.record, made) : rollBackRotation(read.record);
    if (next === undefined) throw new RegistryRequestError('invalid', 'no CA rotation is in progress', '');
    const line = {
      kind: 'authority.rotated',
      actor,
      subject: `${read.record.phase} to ${next.phase}`,
      details: { generation: next.generation, forced: force && count > 0, behind: count },
    } as const;
    const put = { type: 'put' as const, key: TRUST_KEY, value: encodeRecord(next), lease: 0n };
    const commit = (): Promise<boolean> => store.commit({ compares: [compareUnchanged(read)], steps: [put] });
    if (!(await runAudited(audit, line, commit)))
      throw new RegistryRequestError(
        'unavailable',
        'the CA rotation phase was changed concurrently',
        'check the current phase: xylem ca status',
      );
    return { trust: next, behind: await this.#behind(next, 'forward') };
  }

  async #read(): Promise<{
    readonly key: string;
    readonly record: TrustRecord;
    readonly modRevision: bigint;
    readonly lease: bigint;
  }> {
    const { record, ...read } = await this.#deps.store.read(TRUST_KEY, decodeTrust);
    if (record === undefined)
      throw new RegistryRequestError('unavailable', 'the store has no CA record', 'restart a registry');
    return { ...read, record };
  }

  async #behind(trust: TrustRecord, direction: 'forward' | 'back'): Promise<RotationBlockers> {
    const { store, identities, now } = this.#deps;
    const members = (await identities.list()).filter(({ identity }) => !identity.startsWith('user/'));
    return findRotationBlockers(trust, [...members, ...(await new LoginStore(store).all())], direction, now());
  }
}

function tooEarly({ members, users, usersUntilMs }: RotationBlockers): RegistryRequestError {
  if (members.length === 0) {
    const until = new Date(usersUntilMs).toISOString();
    const remedy = `wait until ${until}, when their certificates have expired, or use --force, which requires them to log in again`;
    return new RegistryRequestError(
      'behind',
      `${users.length} users logged in before this phase of the CA rotation: ${formatNames(users)}`,
      remedy,
    );
  }
  const remedy = 'wait for them to renew, or use --force, which disconnects them until they join again';
  const detail = `${members.length} identities have not renewed their certificates in this phase of the CA rotation yet: ${formatNames(members)}`;
  return new RegistryRequestError(
    'behind',
    users.length === 0 ? detail : `${detail}, and neither have ${users.length} users`,
    remedy,
  );
}

function formatNames(left: readonly string[]): string {
  const more = left.length > MAX_LISTED ? ` and ${left.length - MAX_LISTED} more` : '';
  return `${left.slice(0, MAX_LISTED).join(', ')}${more}`;
}
