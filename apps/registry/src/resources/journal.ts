/** Stores the changes of a run that needs several transactions, so that any registry can finish it. */
import { randomBytes } from 'node:crypto';
import { promisify } from 'node:util';
import { gunzip, gzip } from 'node:zlib';
import { RecordError } from '../store/registry-store.ts';
import type { RegistryStore } from '../store/registry-store.ts';
import { planDeletion, retryOnConflict } from '../store/transaction.ts';
import type { Change } from './plan.ts';
import { JOURNALS_PREFIX } from '../store/records/apply-records.ts';
import type { ApplyProgress } from '../store/records/apply-records.ts';

type JournalName = Pick<ApplyProgress, 'journal' | 'parts'>;

const PART_CHARACTERS = 500_000;

/**
 * Writes a journal, which has no effect until a progress record names it.
 *
 * @param runNumber The value that the run will give to `APPLY_COUNT_KEY`.
 */
export async function writeJournal(
  store: RegistryStore,
  runNumber: number,
  changes: readonly Change[],
): Promise<JournalName> {
  const journal = `${runNumber}-${randomBytes(8).toString('hex')}`;
  const text = (await promisify(gzip)(JSON.stringify(changes))).toString('base64');
  const parts = Math.ceil(text.length / PART_CHARACTERS);
  for (let part = 0; part < parts; part += 1) {
    const value = text.slice(part * PART_CHARACTERS, (part + 1) * PART_CHARACTERS);
    const step = { type: 'put', key: `${JOURNALS_PREFIX}${journal}/${part}`, value, lease: 0n } as const;
    await retryOnConflict(async () => (await store.commit({ compares: [], steps: [step] })) || undefined);
  }
  return { journal, parts };
}

/** Rejects with a RecordError if the journal is incomplete or fails its checksum. */
export async function readJournal(store: RegistryStore, { journal, parts }: JournalName): Promise<readonly Change[]> {
  let text = '';
  for (let part = 0; part < parts; part += 1)
    text += (await store.read(`${JOURNALS_PREFIX}${journal}/${part}`, String)).record ?? '';
  try {
    const json = (await promisify(gunzip)(Buffer.from(text, 'base64'))).toString();
    return JSON.parse(json) as readonly Change[];
  } catch {
    throw new RecordError(`${JOURNALS_PREFIX}${journal}`);
  }
}

/** Deletes the journals of a finished run and of all runs that competed with it or came before it. */
export async function deleteJournals(store: RegistryStore, runNumber: number): Promise<void> {
  for await (const { key } of store.scan(JOURNALS_PREFIX, ''))
    if (Number.parseInt(key.slice(JOURNALS_PREFIX.length), 10) <= runNumber) await store.commit(planDeletion(key));
}
