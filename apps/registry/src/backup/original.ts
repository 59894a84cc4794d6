/**
 * Finds out whether the deployment from which a backup was taken is still running. Both have the same CA, so agents and
 * clients cannot tell the restored copy from that original.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { connectVerified } from '@xylem/api';
import { TransportSelector, parseHostPort, readHostPort } from '@xylem/net';
import { AUTHORITY_PREFIX, TRUST_KEY, decodeTrust } from '@xylem/pki';
import { httpProxyFor } from '@xylem/service';
import { parseDocument } from 'yaml';
import * as z from 'zod';
import type { RegistrySettings } from '../config.ts';
import { ADDRESSES_KEY, NO_ADDRESSES, decodeAddresses } from '../store/records/public-address-record.ts';
import { jsonDecoder } from '../store/collection.ts';
import type { RegistryStore } from '../store/registry-store.ts';
import type { Backup } from './archive.ts';
import { RESTORE_NOTICE_KEY } from './restore-notice.ts';

/** Holds the original's addresses from a restore until a registry finds that the original no longer answers. */
export const ORIGINAL_KEY = '/xylem/authority/original';
/** Exists while the copy is on hold, during which its root proxies refuse connections from agents and the CLI. */
export const HOLD_KEY = `${AUTHORITY_PREFIX}on-hold`;

const originalRecord = z.object({
  roots: z.array(z.string()),
  announced: z.array(z.string()),
  /** The other addresses that machines may know. */
  former: z.array(z.string()),
});

type OriginalAddresses = z.output<typeof originalRecord>;

export interface RunningOriginal {
  readonly warning: string;
  /** The addresses that the copy must not announce, because a client would fall back to the original there. */
  readonly withheld: readonly string[];
  /** Set if the original's machines know an address that may lead to the copy. */
  readonly isOnHold: boolean;
}

const PROBE_TIMEOUT_MS = 3_000;
/** A hold ends after two minutes of silence, which is long enough for the original to restart. */
const HOLD = { intervalMs: 10_000, silentProbes: 12 } as const;

/** Adds the record that makes the restored registry look for the original. */
export function rememberOriginal<Given extends Backup>(backup: Given): Given {
  const original = { key: ORIGINAL_KEY, value: JSON.stringify(listAddresses(backup)) };
  return {
    ...backup,
    records: [...backup.records.filter(({ key }) => key !== ORIGINAL_KEY && key !== HOLD_KEY), original],
  };
}

/** Returns the backup's addresses at which a registry with the backup's CA answers. */
export function findOriginal(backup: Backup): Promise<readonly string[]> {
  const { roots, announced } = listAddresses(backup);
  const trust = decodeTrust(backup.records.find(({ key }) => key === TRUST_KEY)?.value ?? '');
  return selectAnswering([...roots, ...announced], backup.domain, trust?.roots.map(({ pem }) => pem).join('') ?? '');
}

/**
 * Call this before the registry listens, so that whatever answers is another server. If the copy is put on hold, this
 * keeps watching the original until the hold ends or `signal` aborts. Rejects with a StoreDownError.
 */
export async function checkOriginal(
  store: RegistryStore,
  { domain, root = '', store: { kind } }: RegistrySettings,
  ca: string,
  { signal, advanceRevision }: { readonly signal: AbortSignal; readonly advanceRevision: () => void },
): Promise<RunningOriginal | undefined> {
  const { record } = await store.read(ORIGINAL_KEY, jsonDecoder(originalRecord));
  if (record === undefined) return undefined;
  const { roots, announced, former } = record;
  const exists = async (key: string): Promise<boolean> => (await store.read(key, String)).record !== undefined;
  const remove = (...keys: string[]): Promise<unknown> =>
    store.commit({ compares: [], steps: keys.map((key) => ({ type: 'delete', key })) });
  // A replica that shares this etcd would answer too, unless it is on hold. It deletes the restore notice before it listens.
  const isAlone = async (): Promise<boolean> =>
    kind === 'embedded' || (await exists(RESTORE_NOTICE_KEY)) || exists(HOLD_KEY);
  const candidates = [...roots, ...announced, ...former.filter((address) => address === root)];
  const answering = (await isAlone()) ? await selectAnswering(candidates, domain, ca) : [];
  if (answering.length === 0 || !(await isAlone())) {
    if (await exists(HOLD_KEY)) await remove(HOLD_KEY);
    // If the deletion fails, the next start looks for the original again.
    await remove(ORIGINAL_KEY).catch(() => undefined);
    return undefined;
  }
  const original = judgeOriginal(record, root, answering);
  if (original.isOnHold) {
    await store.commit({ compares: [], steps: [{ type: 'put', key: HOLD_KEY, value: root, lease: 0n }] });
    const answers = async (): Promise<boolean> => (await selectAnswering(answering, domain, ca)).length > 0;
    const pause = (): Promise<boolean> => sleep(HOLD.intervalMs, true, { signal, ref: false }).catch(() => false);
    const end = (): Promise<unknown> => {
      // Agents refuse lower revisions than they have seen, and the original may have restarted since this copy started.
      advanceRevision();
      return remove(ORIGINAL_KEY, HOLD_KEY);
    };
    void watchHold({ pause, answers, isOnHold: () => exists(HOLD_KEY), end });
  } else if (await exists(HOLD_KEY)) await remove(HOLD_KEY);
  return original;
}

interface Hold {
  /** Waits for the next probe. Resolves with false if the registry is stopping. */
  readonly pause: () => Promise<boolean>;
  readonly answers: () => Promise<boolean>;
  readonly isOnHold: () => Promise<boolean>;
  readonly end: () => Promise<unknown>;
}

/** Ends the hold once the original has stayed silent. Returns early if another replica has ended the hold. */
export async function watchHold({ pause, answers, isOnHold, end }: Hold): Promise<void> {
  let silentProbes = 0;
  while ((await pause()) && (await isOnHold().catch(() => true))) {
    silentProbes = (await answers()) ? 0 : silentProbes + 1;
    // If the store is down, the next round tries again.
    if (silentProbes >= HOLD.silentProbes) await end().catch(() => undefined);
  }
}

/**
 * Puts the copy on hold if the original's machines know an address that may lead to it. They would otherwise switch to
 * the copy at the original's next restart, and stay.
 */
export function judgeOriginal(
  { roots, announced, former }: OriginalAddresses,
  root: string,
  answering: readonly string[],
): RunningOriginal {
  const known = [...roots, ...announced, ...former];
  // A copy that still has the original's `root` could be on any host.
  const mayBeHere = (address: string): boolean =>
    answering.includes(root) || parseHostPort(address)?.host === parseHostPort(root)?.host;
  const exposed = [...known.filter((address) => address === root), ...announced.filter(mayBeHere)].find(
    (address) => !answering.includes(address),
  );
  const problem = `this server was restored from a backup, but the original still answers at ${answering.join(', ')}`;
  const consequence =
    exposed === undefined
      ? 'the two share no changes, but use the same CA, buckets and notification receivers; stop this server, or stop the original and restart this server'
      : `its machines would switch to this copy at ${exposed}, so the copy refuses connections from agents and the CLI until the original has been silent for two minutes; to move without that wait, stop the original and restart this server`;
  return {
    warning: `${problem}; ${consequence}; to test a backup, use xylem restore --drill`,
    withheld: known.filter((address) => address !== root),
    isOnHold: exposed !== undefined,
  };
}

function listAddresses({ records, server }: Backup): OriginalAddresses {
  const { roots, announced, earlier, retired } =
    decodeAddresses(records.find(({ key }) => key === ADDRESSES_KEY)?.value ?? '') ?? NO_ADDRESSES;
  // A backup without an address record has the address only in its configuration.
  const configured: unknown = parseDocument(server?.registry ?? '').get('root');
  return {
    roots: [...new Set([...Object.values(roots), ...(typeof configured === 'string' ? [configured] : [])])],
    announced,
    former: [...earlier, ...retired],
  };
}

async function selectAnswering(addresses: readonly string[], domain: string, ca: string): Promise<string[]> {
  const probe = async (address: string): Promise<string> => {
    const route = { via: httpProxyFor(address), transport: new TransportSelector({ mode: 'auto' }) };
    (await connectVerified({ ...readHostPort(address), ...route, timeoutMs: PROBE_TIMEOUT_MS }, domain, ca)).destroy();
    return address;
  };
  const results = await Promise.allSettled([...new Set(addresses)].map(probe));
  return results.flatMap((result) => (result.status === 'fulfilled' ? result.value : []));
}
