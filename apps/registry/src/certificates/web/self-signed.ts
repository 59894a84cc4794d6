/**
 * Keeps the certificates that browsers get while the deployment has no trusted one. A browser remembers an accepted
 * warning by the certificate's fingerprint, so the certificates are stored, and a new name gets one of its own.
 */
import { X509Certificate } from 'node:crypto';
import { errorMessage, parseJson } from '@xylem/base';
import {
  IDENTITIES_PREFIX,
  WEB_CERTIFICATE_PREFIX,
  createSelfSignedWebCertificate,
  decodeIdentity,
  generatePrivateKey,
} from '@xylem/pki';
import type { admin } from '@xylem/wire/admin';
import type { registry as wire } from '@xylem/wire/registry';
import * as z from 'zod';
import type { StoreMirror } from '../../store/mirror.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { RETIRED_ROOTS_PREFIX, decodeRetiredRoot, isCompromised } from '../ca/retired-roots.ts';

export interface SelfSignedOptions {
  readonly store: RegistryStore;
  readonly domain: string;
  /** Returns the host names and IP addresses of the web UI, starting with the main one. */
  readonly names: () => readonly string[];
  /** Returns the host names of apps and publications, the most important first. */
  readonly apps: () => readonly string[];
  readonly onProblem: (detail: string) => void;
}

const recordSchema = z.object({
  /** The private key of all the certificates, as PEM. */
  key: z.string(),
  /** The result of `listExposures` when the key was generated. */
  exposures: z.array(z.string()),
  certificates: z.array(
    z.object({ names: z.array(z.string()), cert: z.string(), notBeforeMs: z.number(), notAfterMs: z.number() }),
  ),
});
type SelfSignedRecord = z.output<typeof recordSchema>;

const SELF_SIGNED_KEY = `${WEB_CERTIFICATE_PREFIX}self-signed`;
const PROXIES_PREFIX = `${IDENTITIES_PREFIX}proxy/`;
/** Root proxies receive all of them with every change of the policy. */
const MAX_SELF_SIGNED = 100;
const RENEW_BEFORE_MS = 30 * 24 * 3_600_000;
const POLL_INTERVAL_MS = 60_000;

export class SelfSignedCertificates {
  readonly #options: SelfSignedOptions;
  readonly #timer = setInterval(() => void this.reconcile(), POLL_INTERVAL_MS).unref();
  readonly #stopWatching: () => void;
  #running: Promise<void> = Promise.resolve();
  #isQueued = false;
  #isClosed = false;

  constructor(options: SelfSignedOptions) {
    this.#options = options;
    this.#stopWatching = options.store.mirror.onKeysChanged((keys) => {
      const mayExpose = (key: string): boolean =>
        key.startsWith(PROXIES_PREFIX) || key.startsWith(RETIRED_ROOTS_PREFIX);
      if (keys?.some(mayExpose) ?? true) void this.reconcile();
    });
  }

  /** Issues the certificates that are missing or about to expire. Never rejects. */
  reconcile(): Promise<void> {
    if (this.#isQueued) return this.#running;
    this.#isQueued = true;
    this.#running = this.#running
      .then(() => {
        this.#isQueued = false;
        return this.#isClosed ? undefined : this.#update();
      })
      .catch((error: unknown) => {
        if (!this.#isClosed) this.#options.onProblem(errorMessage(error));
      });
    return this.#running;
  }

  /** Lists the certificates of the names in use, starting with the web UI's. Rejects with a StoreDownError. */
  async describe(): Promise<admin.SelfSignedCertificate[]> {
    await this.#running;
    const { record } = await this.#options.store.read(SELF_SIGNED_KEY, decodeRecord);
    const used = this.#listGroups()
      .flat()
      .flatMap((name) => record?.certificates.find(({ names }) => names.includes(name)) ?? []);
    return [...new Set(used)].map(({ names, cert, notAfterMs }) => ({
      names,
      fingerprint: new X509Certificate(cert).fingerprint256,
      notAfterMs: BigInt(notAfterMs),
      pem: cert,
    }));
  }

  close(): void {
    this.#isClosed = true;
    clearInterval(this.#timer);
    this.#stopWatching();
  }

  /** Returns the names that may share a certificate. Names in the internal domain get the root proxy's own. */
  #listGroups(): readonly (readonly string[])[] {
    const { names, apps, domain } = this.#options;
    const isPublic = (name: string): boolean => name !== '' && !`.${name}`.endsWith(`.${domain}`);
    const own = [...new Set(names().map((name) => name.toLowerCase()))].filter(isPublic);
    const others = [...new Set(apps())].filter((name) => isPublic(name) && !own.includes(name));
    return [own, ...others.map((name) => [name])].slice(0, MAX_SELF_SIGNED);
  }

  async #update(): Promise<void> {
    const { store } = this.#options;
    // Before the first load, the exposures are unknown. The load calls `reconcile` again.
    if (store.mirror.revision === 0n) return;
    const [groups, exposures, now] = [this.#listGroups(), listExposures(store.mirror), Date.now()];
    const plan = (record: SelfSignedRecord | undefined) => {
      const base = exposures.every((each) => record?.exposures.includes(each)) ? record : undefined;
      const kept = (base?.certificates ?? []).filter(
        ({ notBeforeMs, notAfterMs }) => notBeforeMs <= now && now < notAfterMs - RENEW_BEFORE_MS,
      );
      const covered = new Set(kept.flatMap(({ names }) => names));
      const missing = groups.map((names) => names.filter((name) => !covered.has(name)));
      return { base, kept, missing: missing.filter((names) => names.length > 0) };
    };
    if (plan(store.mirror.decode(SELF_SIGNED_KEY, decodeRecord)).missing.length === 0) return;
    const { key, record, modRevision } = await store.read(SELF_SIGNED_KEY, decodeRecord);
    const { base = { key: generatePrivateKey().reveal(), exposures }, kept, missing } = plan(record);
    if (missing.length === 0) return;
    const all = [...kept, ...(await Promise.all(missing.map((names) => issue(names, base.key, now))))];
    // A name that is no longer used keeps its certificate while there is room, for bookmarks from before a move.
    const wanted = new Set(groups.flat());
    const used = all.filter(({ names }) => names.some((name) => wanted.has(name)));
    const unused = all.filter((each) => !used.includes(each)).slice(0, Math.max(0, MAX_SELF_SIGNED - used.length));
    const value = JSON.stringify({ ...base, certificates: [...used, ...unused] });
    const steps = [{ type: 'put', key, value, lease: 0n } as const];
    if (!(await store.commit({ compares: [{ key, modRevision }], steps }))) void this.reconcile();
  }
}

/** Returns the stored certificates for root proxies. The same object is returned until they change. */
export function readSelfSigned(mirror: Pick<StoreMirror, 'decode'>): wire.SelfSignedCertificates | undefined {
  return mirror.decode(SELF_SIGNED_KEY, decodeRecord);
}

/** Identifies the events after which an outsider may hold the key: revoked root proxies, and distrusted root CAs. */
function listExposures(mirror: StoreMirror): string[] {
  const proxies = mirror.under(PROXIES_PREFIX).flatMap((text) => decodeIdentity(text) ?? []);
  const roots = mirror.under(RETIRED_ROOTS_PREFIX).flatMap((text) => decodeRetiredRoot(text) ?? []);
  return [
    ...proxies.flatMap(({ identity, revoked }) => (revoked === undefined ? [] : `${identity} ${revoked.atMs}`)),
    ...roots.filter(isCompromised).map(({ fingerprint }) => fingerprint),
  ];
}

async function issue(names: string[], key: string, now: number): Promise<SelfSignedRecord['certificates'][number]> {
  const cert = await createSelfSignedWebCertificate(names, key, now);
  const { validFromDate, validToDate } = new X509Certificate(cert);
  return { names, cert, notBeforeMs: validFromDate.getTime(), notAfterMs: validToDate.getTime() };
}

function decodeRecord(text: string): SelfSignedRecord | undefined {
  return recordSchema.safeParse(parseJson(text)).data;
}
