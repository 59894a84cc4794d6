/**
 * Until a rollback is accepted, the registries *hold* the store: they serve machines, and only those administrators whom
 * no audit log shows as withdrawn. A registry can read only its own log, so each one stores a *verdict* for the others.
 */
import { parseJson } from '@xylem/base';
import { RegistryRequestError } from '@xylem/operations/errors';
import * as z from 'zod';
import { ROLLBACK_KEY } from './checkpoints.ts';
import type { RollbackRecord } from './checkpoints.ts';
import type { StoreMirror } from './mirror.ts';
import { REGISTRIES_PREFIX } from './records/roster-record.ts';

/** Followed by the ID of the registry. */
export const VERDICTS_PREFIX = `${ROLLBACK_KEY}-verdicts/`;

const verdict = z.object({
  /** Identifies the rollback. */
  detectedAtMs: z.int(),
  /** The administrators from whom the registry's log shows no withdrawal. */
  admins: z.array(z.string()),
  /** The users whose logins the log shows as ended. */
  revoked: z.array(z.string()),
  /** Why the log may lack a withdrawal. `admins` is then empty. */
  gap: z.string().optional(),
});

export type Verdict = z.output<typeof verdict>;

export interface RollbackHold {
  readonly rollback: RollbackRecord;
  /** The only users who are served, besides the local administrators. */
  readonly admins: readonly string[];
  readonly revoked: readonly string[];
  /** Whether other registries, with logs of their own, may have written to the store. */
  readonly isShared: boolean;
  /** Why a registry vouches for no administrator, one clause each. */
  readonly doubts: readonly string[];
}

/** Combines the verdicts of all registries that may have written to the store. */
export function readHold(
  mirror: Pick<StoreMirror, 'get' | 'range'>,
  rollback: RollbackRecord,
  self: string,
): RollbackHold {
  const listIds = (prefix: string): string[] => mirror.range(prefix).map(({ key }) => key.slice(prefix.length));
  const registries = new Set([self, rollback.lost?.registry ?? self, ...listIds(REGISTRIES_PREFIX)]);
  const verdicts = [...registries].map((id): Omit<Verdict, 'detectedAtMs'> => {
    const stored = verdict.safeParse(parseJson(mirror.get(VERDICTS_PREFIX + id) ?? '')).data;
    if (stored?.detectedAtMs === rollback.detectedAtMs) return stored;
    return { admins: [], revoked: [], gap: `registry ${id} has not checked its audit log` };
  });
  return {
    rollback,
    admins: verdicts.map(({ admins }) => admins).reduce((a, b) => a.filter((name) => b.includes(name))),
    revoked: [...new Set(verdicts.flatMap(({ revoked }) => revoked))],
    isShared: registries.size > 1,
    doubts: verdicts.flatMap(({ gap }) => gap ?? []),
  };
}

/** Anyone may see this error, so the details are only in the registry's log and in `xylem doctor`. */
export function rolledBackError(): RegistryRequestError {
  return new RegistryRequestError(
    'unavailable',
    'the store was rolled back',
    'ask an administrator to run xylem doctor',
  );
}
