/** Keeps the latest refused request of each client, which often only the app's own log would show. */
import { RateQuota, explain, formatExplanation, quoteShellWord, suggest } from '@xylem/base';
import type { RateLimits, Remedy } from '@xylem/base';
import type { admin } from '@xylem/wire/admin';
import * as z from 'zod';
import { Collection, jsonDecoder } from '../../store/collection.ts';
import { OPENID_TOKENS_PREFIX, needsNoSecret } from '../../store/records/openid-records.ts';
import type { OpenIdClientRecord } from '../../store/records/openid-records.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { toOwnAddress } from './redirect-uris.ts';

/** Anyone can cause a failure, so this bounds the writes per client, at each registry. */
const FAILURE_LIMITS: RateLimits = { perSecond: 0.1, burst: 20 };
const MAX_LIMITED = 10_000;
const RETENTION_MS = 86_400_000;
const MAX_DETAIL_LENGTH = 512;

const failureRecord = z.object({
  reason: z.enum(['secret', 'client-id', 'address', 'other']),
  /** The client ID or the address that the app sent, or else the cause. */
  detail: z.string(),
  clientCreatedAtMs: z.int(),
  atMs: z.int(),
});

export type Failure = Pick<z.output<typeof failureRecord>, 'reason' | 'detail'>;

const decodeFailure = jsonDecoder(failureRecord);

export function findFailureEndMs(text: string): number | undefined {
  const failure = decodeFailure(text);
  return failure && failure.atMs + RETENTION_MS;
}

export class OpenIdFailures {
  readonly #records: Collection<z.output<typeof failureRecord>>;
  readonly #quota = new RateQuota(FAILURE_LIMITS, MAX_LIMITED);

  constructor(store: RegistryStore) {
    this.#records = new Collection(store, `${OPENID_TOKENS_PREFIX}failures/`, decodeFailure);
  }

  /** Never rejects, because the app must get its own error. */
  async note(client: OpenIdClientRecord | undefined, { reason, detail }: Failure): Promise<void> {
    if (client === undefined || this.#quota.take(client.host, performance.now()).kind !== 'granted') return;
    const record = {
      reason,
      detail: detail.slice(0, MAX_DETAIL_LENGTH),
      clientCreatedAtMs: client.createdAtMs,
      atMs: Date.now(),
    };
    await this.#records.put(client.host, record, RETENTION_MS).catch(() => undefined);
  }

  /** Never rejects, because an app can be shown while the store is down. */
  async describe(client: OpenIdClientRecord): Promise<admin.OpenIdFailure | undefined> {
    const failure = (await this.#records.find(client.host).catch(() => undefined))?.record;
    if (failure?.clientCreatedAtMs !== client.createdAtMs) return undefined;
    return { failedAt: new Date(failure.atMs).toISOString(), detail: explainFailure(failure, client) };
  }
}

/** Returns the arguments of `apps openid add` or `set`. */
export function formatClientArguments(host: string, uris: readonly string[]): string {
  return [host, ...[...new Set(uris)].map((uri) => `--redirect ${quoteShellWord(uri)}`)].join(' ');
}

export function explainFailure({ reason, detail }: Failure, client: OpenIdClientRecord): string {
  const { host, redirectUris } = client;
  const line = (cause: string, ...remedies: readonly (Remedy | string)[]): string =>
    formatExplanation(explain(cause, ...remedies));
  if (reason === 'other') return detail;
  if (reason === 'client-id') return line(`the app sent the client ID ${JSON.stringify(detail)}`, `set it to ${host}`);
  if (reason === 'address') {
    // Anyone may have sent the address, so a command that is ready to paste never leads away from the app,
    // not even to another scheme or port of its host.
    const own = toOwnAddress(detail, host) ?? '';
    const origin = URL.parse(own)?.origin;
    const isAtKnownOrigin = own.startsWith('https://') && redirectUris.some((uri) => URL.parse(uri)?.origin === origin);
    const args = formatClientArguments(host, [...redirectUris, isAtKnownOrigin ? own : 'ADDRESS']);
    return line(
      `the app wants to return to ${JSON.stringify(detail)}, which is not registered`,
      suggest('edit-openid-client', args, "if that is the app's own address,"),
    );
  }
  // Anyone may have sent the request, and these commands lock out an app that works, or remove its protection.
  const ifBroken = 'anyone can cause this, so only if sign-in fails';
  const newSecret = suggest('replace-openid-secret', `${host} --new-secret`, `${ifBroken},`);
  if (needsNoSecret(client)) return line('the app sent a secret, but its client has none', newSecret);
  return detail === 'missing'
    ? line(
        'the app sent no client secret',
        suggest('edit-openid-client', `${host} --no-secret`, `${ifBroken} and the app cannot keep a secret,`),
      )
    : line('the app sent a wrong client secret', newSecret);
}
