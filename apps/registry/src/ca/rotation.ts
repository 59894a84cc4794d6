import type { AuditLog } from '@xylem/trust/audit';
import {
  TRUST_KEY,
  behind,
  decodeTrust,
  encodeRecord,
  needsNewRoot,
  stepBack,
  stepForward,
  unchanged,
  makeRoot,
} from '@xylem/trust/pki';
import type { Behind, TrustRecord } from '@xylem/trust/pki';
import { recorded } from '../state/audited-change.ts';
import { KeptLogins } from '../state/login-records.ts';
import type { Identities } from './identities.ts';
import { AuthorityError } from '../state/request-error.ts';
import type { AuthorityStore } from '../state/registry-store.ts';

export interface RotationParts {
  readonly store: AuthorityStore;
  readonly domain: string;
  readonly identities: Identities;
  readonly audit: AuditLog;
  /** Returns the wall-clock time in milliseconds. */
  readonly now: () => number;
}

export interface RotationState {
  readonly trust: TrustRecord;
  /** The identities that would lose access if the rotation advanced now. */
  readonly behind: Behind;
}

const SHOWN = 5;

/** Steps through a root CA rotation. Methods reject with an AuthorityError, a StoreDownError or an AuditError. */
export class Rotation {
  readonly #parts: RotationParts;

  constructor(parts: RotationParts) {
    this.#parts = parts;
  }

  async describe(): Promise<RotationState> {
    const { record } = await this.#read();
    return { trust: record, behind: await this.#behind(record, 'forward') };
  }

  /** Moves one phase forward or back. Unless `force` is set, rejects if any identity would lose access. */
  async step(direction: 'forward' | 'back', force: boolean, actor: string): Promise<RotationState> {
    const { store, audit, domain } = this.#parts;
    const read = await this.#read();
    const left = await this.#behind(read.record, direction);
    const count = left.members.length + left.users.length;
    if (count > 0 && !force) throw tooEarly(left);
    const made = direction === 'forward' && needsNewRoot(read.record) ? await makeRoot(domain) : undefined;
    const next = direction === 'forward' ? stepForward(read.record, made) : stepBack(read.record);
    if (next === undefined) throw new AuthorityError('invalid', 'no CA rotation is in progress', '');
    const line = {
      kind: 'authority.rotated',
      actor,
      subject: `${read.record.phase} to ${next.phase}`,
      details: { generation: next.generation, forced: force && count > 0, behind: count },
    } as const;
    const put = { type: 'put' as const, key: TRUST_KEY, value: encodeRecord(next), lease: 0n };
    const commit = (): Promise<boolean> => store.commit({ compares: [unchanged(read)], steps: [put] });
    if (!(await recorded(audit, line, commit)))
      throw new AuthorityError(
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
    const { record, ...read } = await this.#parts.store.read(TRUST_KEY, decodeTrust);
    if (record === undefined)
      throw new AuthorityError('unavailable', 'the store has no CA record', 'restart a registry');
    return { ...read, record };
  }

  async #behind(trust: TrustRecord, direction: 'forward' | 'back'): Promise<Behind> {
    const { store, identities, now } = this.#parts;
    const members = (await identities.list()).filter(({ identity }) => !identity.startsWith('user/'));
    return behind(trust, [...members, ...(await new KeptLogins(store).all())], direction, now());
  }
}

function tooEarly({ members, users, usersUntilMs }: Behind): AuthorityError {
  if (members.length === 0) {
    const until = new Date(usersUntilMs).toISOString();
    const remedy = `wait until ${until}, when their certificates have expired, or use --force, which requires them to log in again`;
    return new AuthorityError('behind', `${users.length} users logged in before this phase: ${shown(users)}`, remedy);
  }
  const remedy = 'wait for them to renew, or use --force, which disconnects them until they join again';
  const detail = `${members.length} identities have not renewed in this phase yet: ${shown(members)}`;
  return new AuthorityError(
    'behind',
    users.length === 0 ? detail : `${detail}, and neither have ${users.length} users`,
    remedy,
  );
}

function shown(left: readonly string[]): string {
  const more = left.length > SHOWN ? ` and ${left.length - SHOWN} more` : '';
  return `${left.slice(0, SHOWN).join(', ')}${more}`;
}
