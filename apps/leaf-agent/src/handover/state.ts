/**
 * The state that an agent leaves to its next process, which may be an earlier or a later build.
 *
 *   version   4 bytes, big-endian
 *   length    4 bytes, big-endian
 *   header    `length` bytes of JSON
 *   payload   for each connection in turn, its unacknowledged bytes and then those that its node has yet to receive
 *
 * A reader ignores fields that it does not know. A change that an earlier build must not ignore, such as a new condition
 * of a grant, needs a new version.
 */
import type { GrantSnapshot } from '@xylem/agent/grants/open-grants';
import type { ReplayCacheSnapshot } from '@xylem/agent/trust/dial-authenticator';
import { parseJson } from '@xylem/base';
import { RESET_REASONS } from '@xylem/connection';
import type { ResumableSnapshot } from '@xylem/connection';
import * as z from 'zod';
import { delegationSchema } from '@xylem/pki';
import type { ConnectionIdentity } from '../telemetry/dial-telemetry.ts';
import type { EarlyDataSnapshot } from '../tunnel/early-data.ts';

export const STATE_VERSION = 1;
const PREFIX_BYTES = 8;

export interface ParkedConnection {
  readonly resumable: ResumableSnapshot;
  /** Bytes from the user that the node has yet to receive. */
  readonly unwritten: readonly Buffer[];
  /** Undefined for a connection that was reset, and is kept only for its final data. */
  readonly open?: OpenConnectionState | undefined;
}

export interface OpenConnectionState {
  /**
   * The key of the node's parked socket. Undefined for a grant-only connection, or once both directions have ended at
   * the node.
   */
  readonly socket?: number | undefined;
  readonly isSsh: boolean;
  /** Whether the socket leads to a retired process instead of the node. */
  readonly endsInAgent?: boolean | undefined;
  readonly grant: GrantSnapshot;
  readonly identity: ConnectionIdentity;
}

/** Identifies a deployment. Both fields are needed, because deployments may share a trust domain or an external CA. */
export interface DeploymentIdentity {
  readonly domain: string;
  /** The fingerprints of the trusted roots. */
  readonly roots: readonly string[];
}

export interface HandoverState {
  /** The agent, as `site/name`. */
  readonly agent: string;
  readonly deployment?: DeploymentIdentity | undefined;
  /** Read from the monotonic clock that all processes share. */
  readonly parkedAtMs: number;
  /** The newest signed policy, so that a root proxy cannot give the next process an older one. */
  readonly policy?: string | undefined;
  /** The newest signed revocation list, so that a root proxy cannot give the next process an older list. */
  readonly revocations?: string | undefined;
  readonly dials: ReplayCacheSnapshot;
  readonly earlyData?: EarlyDataSnapshot | undefined;
  /** The keys of sockets that have ended in both directions, but have not yet delivered their last bytes. */
  readonly closing: readonly number[];
  readonly connections: readonly ParkedConnection[];
}

const count = z.int().min(0);
/** JSON writes Infinity as null. */
const expiry = z.union([z.number(), z.null().transform(() => Infinity)]);
const strings = z.array(z.string());

const requesterSchema = z.object({
  kind: z.literal('requester'),
  user: z.string(),
  by: z.string(),
  login: z.string(),
  owner: z.string(),
  proxy: z.string().exactOptional(),
  issued: z.array(z.tuple([z.string(), z.number()])),
  only: z.string().optional(),
  mfaAtMs: z.number(),
  signed: z
    .object({ root: z.string(), user: z.string(), key: z.string(), signature: z.string() })
    .extend({ notAfterMs: z.number(), presentedAtMs: z.number() })
    .optional(),
});

const requestSchema = z.object({
  user: z.string(),
  leaf: z.string(),
  node: z.string(),
  port: count,
  aliases: z.array(
    z.object({
      node: z.string(),
      port: count,
      isListedNode: z.boolean().exactOptional(),
      isRecordOnly: z.boolean().optional(),
    }),
  ),
  isListedNode: z.boolean().exactOptional(),
  isCluster: z.boolean().exactOptional(),
  isDatabase: z.boolean().exactOptional(),
  isSsh: z.boolean().optional(),
  isRecorded: z.boolean(),
  isRecordedByAgent: z.boolean().optional(),
  isSealed: z.boolean(),
  // An older build ignores this field, and so keeps the connection only if the user may reach the port.
  app: z.string().optional(),
  // An older build can safely ignore this field, because it refuses the delegated login that would resume the
  // connection.
  delegation: delegationSchema.optional(),
});

const networkSchema = z.object({
  subnets: strings,
  dnsSuffixes: strings,
  ports: z.array(z.object({ from: count, to: count })),
});

const hostSchema = z
  .object({
    address: z.union([
      z.object({
        host: z.string(),
        port: count,
        resolved: strings.exactOptional(),
        undialled: strings.exactOptional(),
      }),
      z.object({ path: z.string() }),
    ]),
    networks: z.array(networkSchema).optional(),
    allowsSshForwards: z.boolean(),
  })
  .transform((host) => ({ ...host, networks: host.networks }));

const privilegeSchema = z
  .object({
    kind: z.enum(['account', 'kubernetes-group', 'database-role']),
    name: z.string().optional(),
    rules: strings,
  })
  .extend({ databases: strings.exactOptional() })
  .transform((privilege) => ({ ...privilege, name: privilege.name }));

const openSchema = z.object({
  socket: count.optional(),
  isSsh: z.boolean(),
  endsInAgent: z.boolean().optional(),
  grant: z.object({
    requester: requesterSchema,
    request: requestSchema,
    host: hostSchema,
    issuedAtMs: z.number(),
    policyRoot: z.string().optional(),
    untilMs: expiry,
    privileges: z.array(z.tuple([privilegeSchema, expiry])),
  }),
  identity: z.object({
    fields: z.record(z.string(), z.union([z.string(), z.number()])),
    session: z
      .object({ user: z.string(), target: z.string(), since: z.string() })
      .extend({ account: z.string().optional(), signedBy: z.string().optional() })
      .optional(),
    upBytes: count,
    downBytes: count,
  }),
});

const connectionSchema = z.object({
  id: z.string(),
  owner: z.string(),
  leftMs: z.number(),
  sentBytes: count,
  hasSentEnd: z.boolean(),
  receivedBytes: count,
  hasReceivedEnd: z.boolean(),
  attempt: count,
  isFlushed: z.boolean(),
  reset: z.object({ reason: z.enum(RESET_REASONS).catch('peer-reset'), detail: z.string() }).optional(),
  unackedBytes: count,
  unwrittenBytes: count,
  open: openSchema.optional(),
});

const headerSchema = z.object({
  agent: z.string(),
  deployment: z.object({ domain: z.string(), roots: strings }).optional(),
  parkedAtMs: z.number(),
  policy: z.string().optional(),
  revocations: z.string().optional(),
  dials: z.object({ floorMs: z.number(), seen: z.array(z.tuple([z.string(), z.number(), z.string()])) }),
  earlyData: z.object({ token: z.string(), delivered: strings }).optional(),
  closing: z.array(count),
  connections: z.array(connectionSchema),
});

/**
 * Encodes the state. The connections with the most data come last, so that as few connections as possible are lost if
 * the handover socket's queue fills up.
 */
export function* encodeState(state: HandoverState): Generator<Buffer> {
  const sized = state.connections
    .map((one) => ({ ...one, unackedBytes: sizeOf(one.resumable.unacked), unwrittenBytes: sizeOf(one.unwritten) }))
    .sort((a, b) => a.unackedBytes + a.unwrittenBytes - b.unackedBytes - b.unwrittenBytes);
  const connections = sized.map(({ resumable, unackedBytes, unwrittenBytes, open }) => ({
    ...resumable,
    ...{ unacked: undefined, unackedBytes, unwrittenBytes, open },
  }));
  const header = Buffer.from(JSON.stringify({ ...state, connections }));
  const prefix = Buffer.alloc(PREFIX_BYTES);
  prefix.writeUInt32BE(STATE_VERSION);
  prefix.writeUInt32BE(header.length, 4);
  yield* [prefix, header];
  for (const { resumable, unwritten } of sized) yield Buffer.concat([...resumable.unacked, ...unwritten]);
}

/**
 * Decodes the state. `lost` counts the connections whose data is truncated. Throws if the state is malformed or has an
 * unsupported version.
 */
export function decodeState(bytes: Buffer): HandoverState & { readonly lost: number } {
  const version = bytes.length < PREFIX_BYTES ? undefined : bytes.readUInt32BE(0);
  if (version !== undefined && version !== STATE_VERSION)
    throw new Error(`the handover state has version ${version}, and this build reads only version ${STATE_VERSION}`);
  let at = version === undefined ? Infinity : PREFIX_BYTES + bytes.readUInt32BE(4);
  if (at > bytes.length) throw new Error('the previous process did not finish writing the handover state');
  // Use `parseJson`, because an error from JSON.parse would quote the state.
  const header = headerSchema.safeParse(parseJson(bytes.toString('utf8', PREFIX_BYTES, at)));
  if (!header.success)
    throw new Error(`the handover state is malformed at "${header.error.issues[0]?.path.join('.')}"`);
  // Each connection gets a copy, so that a stalled one does not keep the data of all others in memory.
  const take = (length: number): Buffer[] => (length === 0 ? [] : [Buffer.from(bytes.subarray(at, (at += length)))]);
  const connections = header.data.connections.flatMap(({ unackedBytes, unwrittenBytes, open, ...resumable }) => {
    const [unacked, unwritten] = [take(unackedBytes), take(unwrittenBytes)];
    return at > bytes.length ? [] : [{ resumable: { ...resumable, unacked }, unwritten, open }];
  });
  return { ...header.data, connections, lost: header.data.connections.length - connections.length };
}

function sizeOf(pieces: readonly Buffer[]): number {
  return pieces.reduce((sum, piece) => sum + piece.length, 0);
}
