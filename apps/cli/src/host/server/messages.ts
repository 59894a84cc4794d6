/**
 * What the two processes of `xylem server` say to each other, as lines of JSON on a Unix socket. The registry starts when
 * it has the connection, and exits when it loses it.
 *
 *   registry     `ready`, or its exit status if it cannot start
 *   root proxy   a request                 the registry does not trust it
 *   registry     a response                and so on, in turn; that to `stop` is its exit status
 */
import * as z from 'zod';

/** The longest delay that a timer supports. A registry waits for requests without a limit. */
export const NO_TIMEOUT_MS = 2 ** 31 - 1;
export const REGISTRY_STOP_MS = 8_000;

export const requestSchema = z.discriminatedUnion('kind', [
  /** Asks for a join token if the root proxy needs one. `certificate` is absent if it has never joined. */
  z.object({
    kind: z.literal('check'),
    isRegistered: z.boolean(),
    certificate: z.object({ notAfterMs: z.number(), trustGeneration: z.number() }).optional(),
  }),
  /** A root proxy with an account of its own cannot change the directory of its audit files. */
  z.object({ kind: z.enum(['rotate-audit', 'remove-audit']), suffix: z.string().regex(/^\.\d{13}$/) }),
  z.object({ kind: z.literal('stop') }),
]);
export type ServerRequest = z.output<typeof requestSchema>;

export const responseSchema = z.object({
  error: z.string().optional(),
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
