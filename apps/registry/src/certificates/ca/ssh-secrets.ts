/**
 * Chooses the secrets from which SSH keys are derived. SSH servers and clients cannot follow a CA rotation, so a routine
 * rotation passes the secret on. The secret ends with the distrust of any root that was stored together with it.
 */
import { AUTHORITY_PREFIX, TRUST_KEY, activeRoot, decodeTrust, deriveSecret } from '@xylem/pki';
import type { TrustRecord } from '@xylem/pki';
import { StoreDownError } from '../../store/registry-store.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { deriveRootSecret } from './keyring.ts';
import { isCompromised, openRetiredRoots } from './retired-roots.ts';
import type { RetiredRoot } from './retired-roots.ts';
import {
  decodeReversibleRemoval,
  findReversibleRemoval,
  removedSiteKey,
  reversibleRemovalKey,
} from '../identities/site-removals.ts';

export interface Roots {
  readonly trust: TrustRecord;
  readonly retired: readonly RetiredRoot[];
}

type KeptSecret = NonNullable<RetiredRoot['ssh']>;
type Secrets = readonly [Buffer, ...Buffer[]];

/** Account states carry one signature for each secret, and agents accept this many. */
const MAX_SITE_SECRETS = 4;

/** Holds the time at which the SSH keys were last replaced, in decimal, for `REPLACEMENT_NOTICE_MS`. */
export const SSH_REPLACEMENT_KEY = `${AUTHORITY_PREFIX}ssh-keys-replaced`;
export const REPLACEMENT_NOTICE_MS = 14 * 24 * 60 * 60_000;

/** Returns the secret in use, with the roots whose thief would know it. */
export function findSshSecret({ trust, retired }: Roots): KeptSecret {
  const [oldest = activeRoot(trust)] = trust.roots;
  const compromised = new Set(retired.filter(isCompromised).map(({ fingerprint }) => fingerprint));
  const kept = retired.find(({ successor, ssh }) => successor === oldest.fingerprint && ssh !== undefined)?.ssh;
  return kept === undefined || kept.roots.some((root) => compromised.has(root))
    ? { secret: deriveRootSecret(oldest).toString('base64'), roots: [oldest.fingerprint] }
    : { secret: kept.secret, roots: [...kept.roots, oldest.fingerprint] };
}

/**
 * Returns the secrets of one site's SSH CAs. The first one signs. The others are those that would sign after a
 * machine's return, or after a replacement of the keys.
 *
 * @param removal The value at `removedSiteKey`.
 * @param reversible Set while a returning machine can undo that removal.
 */
export function listSiteSecrets(
  current: Buffer,
  ofRoots: Secrets,
  removal: string | undefined,
  reversible?: { readonly before?: string | undefined },
): Secrets {
  const separate = (secret: Buffer): Buffer =>
    removal === undefined ? secret : deriveSecret(secret, `xylem-ssh-site ${removal}`);
  const returning = reversible ? [listSiteSecrets(current, ofRoots, reversible.before)[0]] : [];
  const all = [separate(current), ...returning, ...ofRoots.map(separate)];
  const others = all
    .filter((secret, index) => all.findIndex((each) => each.equals(secret)) === index)
    .slice(1, MAX_SITE_SECRETS);
  return [separate(current), ...others];
}

/** Reads the secrets from the mirror. Throws a StoreDownError until the mirror has loaded. */
export class SshSecrets {
  readonly #mirror: RegistryStore['mirror'];
  readonly #retiredRoots: ReturnType<typeof openRetiredRoots>;
  #known: { text: string; retired: readonly RetiredRoot[]; current: Buffer; ofRoots: Secrets } | undefined;

  constructor(store: RegistryStore) {
    this.#mirror = store.mirror;
    this.#retiredRoots = openRetiredRoots(store);
  }

  get gateway(): Buffer {
    return this.#read().current;
  }

  /** The secret in use, and then those that could take its place when a stolen root is distrusted. */
  get withSuccessors(): Secrets {
    const { current, ofRoots } = this.#read();
    return [current, ...ofRoots.filter((secret) => !secret.equals(current))];
  }

  ofSite(leaf: string): Secrets {
    const { current, ofRoots } = this.#read();
    const removal = this.#mirror.get(removedSiteKey(leaf));
    const record = this.#mirror.decode(reversibleRemovalKey(leaf), decodeReversibleRemoval);
    return listSiteSecrets(current, ofRoots, removal, findReversibleRemoval(removal, record));
  }

  #read(): { readonly current: Buffer; readonly ofRoots: Secrets } {
    const [text = '', retired] = [this.#mirror.get(TRUST_KEY), this.#retiredRoots.mirrored];
    if (this.#known?.text === text && this.#known.retired === retired) return this.#known;
    const trust = decodeTrust(text);
    if (trust === undefined) throw new StoreDownError('the registry has not loaded the CA yet; try again');
    const [oldest = activeRoot(trust), ...others] = trust.roots;
    const current = Buffer.from(findSshSecret({ trust, retired }).secret, 'base64');
    const ofRoots = [deriveRootSecret(oldest), ...others.map(deriveRootSecret)] as const;
    this.#known = { text, retired, current, ofRoots };
    return this.#known;
  }
}
