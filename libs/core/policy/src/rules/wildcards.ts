/**
 * Wildcard apps, such as `*.preview.example`. An app's key is the name under which the policy lists it: its host name,
 * or its wildcard. Rules, pins and health checks use the key. Cookies, passes and assertions use the host name.
 */
import type { WebApp } from './types.ts';

/** Stands for `*` wherever a component of 0.7 or 0.8 reads an app's key, because those accept only host names. */
const ALIAS_PREFIX = 'xylem-any.';
const FIRST_LABEL = /^[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?\./;

export interface FoundApp {
  /** The name under which the policy lists the app. */
  readonly key: string;
  readonly app: WebApp;
}

export function isWildcard(key: string): boolean {
  return key.startsWith('*.');
}

/** Returns the one wildcard that matches a lower-case host name, or undefined if its first label is invalid. */
export function toWildcard(host: string): string | undefined {
  return FIRST_LABEL.test(host) ? host.replace(FIRST_LABEL, '*.') : undefined;
}

/** Returns the key of the app that a host name or a key selects. An exact name wins over a wildcard. */
export function resolveAppKey(apps: Pick<ReadonlySet<string>, 'has'> | undefined, name: string): string | undefined {
  return [name, toWildcard(name)].find((key) => key !== undefined && apps?.has(key) === true);
}

/** Returns a host name with which to test an app. */
export function toSampleHost(key: string): string {
  return key.replace(/^\*/, 'xylem-check');
}

/** Returns an app's key as it is sent to other components. */
export function encodeAppKey(key: string): string {
  return key.replace(/^\*\./, ALIAS_PREFIX);
}

export function decodeAppKey(text: string): string {
  return text.startsWith(ALIAS_PREFIX) ? `*.${text.slice(ALIAS_PREFIX.length)}` : text;
}
