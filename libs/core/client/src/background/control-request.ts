/** The requests of the protocol in ./control.ts. */
import * as z from 'zod';

/** The result of `describeCaller`. */
const caller = { profile: z.string(), environment: z.string() };

export const controlRequestSchema = z.discriminatedUnion('kind', [
  /** Reads the profiles again and returns the status. */
  z.object({ kind: z.literal('status') }),
  z.object({ kind: z.literal('stop') }),
  /** Asks the user for a login or a second factor, and returns whether it was given. */
  z.object({ kind: z.literal('login'), directory: z.string() }),
  z.object({ kind: z.literal('factor'), directory: z.string(), target: z.string(), refused: z.string().optional() }),
  /** Returns a root proxy's ListNodesResponse in base64. `context` is the command's `describeSettings` result. */
  z.object({ kind: z.literal('nodes'), directory: z.string(), context: z.string(), leaf: z.string() }),
  /** Like `nodes`, for a command that has loaded no settings. Updates the name cache, and returns a NodeListing. */
  z.object({ kind: z.literal('list'), ...caller, leaf: z.string() }),
  /** Returns the result of `completeNodeName` for a connection that is about to be made. */
  z.object({ kind: z.literal('complete'), ...caller, name: z.string(), port: z.int() }),
]);
export type ControlRequest = z.output<typeof controlRequestSchema>;

export interface NodeListing {
  readonly identityDir: string;
  readonly root: readonly string[];
  /** A ListNodesResponse in base64. */
  readonly nodes: string;
}
