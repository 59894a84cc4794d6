/**
 * The protocol between the two processes of `xylem server`: lines of JSON on a Unix socket. The registry starts once
 * the socket is connected, and exits when the socket closes.
 *
 * 1. The registry sends `ready`, or its exit status if it cannot start.
 * 2. The root proxy sends one request at a time. The registry treats requests as untrusted.
 * 3. The registry responds to each request. The response to `stop` is its exit status.
 */
import * as z from 'zod';

/** The longest delay that a timer supports. The registry uses it to wait indefinitely for requests. */
export const NO_TIMEOUT_MS = 2 ** 31 - 1;
export const REGISTRY_STOP_MS = 8_000;

export const requestSchema = z.discriminatedUnion('kind', [
  /** Asks for a join token if the root proxy needs one. `certificate` is absent if the root proxy has never joined. */
  z.object({
    kind: z.literal('check'),
    isRegistered: z.boolean(),
    certificate: z.object({ notAfterMs: z.number(), trustGeneration: z.number() }).optional(),
  }),
  /**
   * Asks the registry to rotate or remove an audit file, because a root proxy with a separate account cannot write to
   * the directory.
   */
  z.object({ kind: z.enum(['rotate-audit', 'remove-audit']), suffix: z.string().regex(/^\.\d{13}$/) }),
  /** Asks where the registry renews certificates. A root proxy whose certificate has expired cannot learn that otherwise. */
  z.object({ kind: z.literal('locate') }),
  z.object({ kind: z.literal('stop') }),
]);
export type ServerRequest = z.output<typeof requestSchema>;

export const responseSchema = z.object({
  error: z.string().optional(),
  /** Answers a `check` while the registry has no valid certificate, so that no root proxy can join or renew. */
  isCaExpired: z.boolean().optional(),
  /** Answers `locate` with host:port. */
  enrol: z.string().optional(),
  join: z
    .object({
      cause: z.enum(['new', 'revoked', 'away', 'stranded']),
      token: z.string(),
      address: z.object({ host: z.string(), port: z.int() }),
    })
    .optional(),
});
export type ServerResponse = z.output<typeof responseSchema>;
export type JoinCause = NonNullable<ServerResponse['join']>['cause'];
