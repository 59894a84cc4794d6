import * as z from 'zod';
import type { ConfigLayer } from './layer.ts';
import { readableFile } from './schemas.ts';

/** Returns the `tls.*` keys: PEM files managed by an external CA, as an alternative to joining with a token. */
export function tlsFileKeys() {
  return z
    .strictObject({
      ca: readableFile().describe('with an external CA, PEM file of the trusted CA certificates'),
      cert: readableFile().describe('with an external CA, PEM file of the service certificate'),
      key: readableFile().describe('with an external CA, PEM file of the private key, with mode 0600'),
    })
    .optional();
}

/** With `tls.*`, `identity.dir` is optional and holds only other state: SSH host keys and session recordings. */
export function tlsFileDefaults(given: ConfigLayer): Readonly<Record<string, unknown>> {
  return given.keys().some((name) => name.startsWith('tls.')) ? { 'identity.dir': '/var/lib/xylem' } : {};
}
