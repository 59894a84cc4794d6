import * as z from 'zod';
import type { LegacyKeys } from '../compat/legacy-keys.ts';
import { readableFile } from './schemas.ts';

/** Returns the `tls.*` keys: PEM files managed by an external CA, as an alternative to joining with a token. */
export function tlsFileKeys() {
  return z
    .strictObject({
      ca: readableFile().describe('PEM file containing the trusted CA certificates'),
      cert: readableFile().describe('PEM file containing the service certificate'),
      key: readableFile().describe('PEM file containing the private key, with mode 0600'),
    })
    .optional();
}

/**
 * The `tls.*` keys are hidden from --help, because user logins require the built-in CA. Using them prints no
 * deprecation warning, because they have no replacement.
 */
export const LEGACY_TLS_KEYS: LegacyKeys = {
  'tls.ca': { status: 'deprecated' },
  'tls.cert': { status: 'deprecated' },
  'tls.key': { status: 'deprecated' },
};

/** With `tls.*`, `identity.dir` is optional and holds only other state: SSH host keys and session recordings. */
export function tlsFileDefaults(used: ReadonlySet<string>): Readonly<Record<string, unknown>> {
  return Object.keys(LEGACY_TLS_KEYS).some((key) => used.has(key)) ? { 'identity.dir': '/var/lib/xylem' } : {};
}
