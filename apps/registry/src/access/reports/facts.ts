/**
 * Facts are the parts of the stored records that decide access. They hold no credentials, and most writes, such as
 * renewals, change no fact. A fact's key consists of a subject (`policy`, `user/alice`, `site/berlin`,
 * `request/<id>`, `openid/<host>` or `share/<host>`), a space, and the name of one part of that subject.
 */
import { isNetworkPattern, matchesNetworkPattern } from '@xylem/base';
import { IDENTITIES_PREFIX, INVENTORY_PREFIX, POLICY_KEY, USERS_PREFIX, decodeIdentity } from '@xylem/pki';
import { matchesPattern, readPolicy, redactPolicyText } from '@xylem/policy';
import type { Rule } from '@xylem/policy';
import * as z from 'zod';
import {
  ACCESS_REQUESTS_PREFIX,
  decodeAccessRequest,
  getOriginalId,
} from '../../store/records/access-request-record.ts';
import { LABELS_PREFIX } from '../../store/records/label-record.ts';
import { addressReportSchema } from '../../machines/inventory/address-reports.ts';
import { MAX_NODES, decodeInventoryEntry } from '../../machines/inventory/inventory.ts';
import { OPENID_CLIENTS_PREFIX } from '../../store/records/openid-records.ts';
import { decodePolicyRecord } from '../../store/records/policy-record.ts';
import { SHARES_PREFIX, decodeShareRecord } from '../../store/records/share-record.ts';
import { jsonDecoder } from '../../store/collection.ts';
import type { StoreMirror } from '../../store/mirror.ts';
import { decodeUser } from '../../store/records/user-record.ts';
import type { UserRecord } from '../../store/records/user-record.ts';
import { USER_STATES_PREFIX, decodeUserState } from '../../store/records/user-state-record.ts';
import { getServiceAccountId } from '../../store/records/workload-records.ts';

type Mirror = Pick<StoreMirror, 'decode' | 'get' | 'under'>;
/** An undefined value means that the fact does not exist. */
export type Fact = readonly [key: string, value: string | undefined];

const texts = z.array(z.string());
const keyFact = z
  .object({
    name: z.string(),
    sinceMs: z.int(),
    expiresAtMs: z.int(),
    pathPrefix: z.string().optional(),
    sources: texts.optional(),
    isCertificate: z.literal(true).optional(),
    isPublic: z.literal(true).optional(),
  })
  .transform((key) => ({ ...key, hash: '' }));
const userFact = z.object({
  name: z.string(),
  kind: z.string(),
  groups: texts,
  logins: texts.optional(),
  createdAtMs: z.int().optional(),
  external: z.object({ groups: texts, withdrawnGroups: texts.optional(), complete: z.boolean().optional() }).optional(),
  published: z.array(
    z.object({
      at: z.string(),
      leaf: z.string(),
      node: z.string(),
      port: z.int(),
      sinceMs: z.int(),
      untilMs: z.int().optional(),
      keys: z.array(keyFact).optional(),
      sources: texts.optional(),
    }),
  ),
});

export const decodePolicyFact = jsonDecoder(z.object({ version: z.int(), yaml: z.string() }));
export const decodeAgentFact = jsonDecoder(
  z.object({
    nodes: texts,
    clusters: texts,
    databases: texts.default([]),
    hasAllNodes: z.boolean(),
    addresses: addressReportSchema,
  }),
);
const decodeUserPart = jsonDecoder(userFact);
const networkRules = new WeakMap<Mirror, { readonly text: string; readonly rules: readonly Rule[] }>();

/** Returns the facts that depend on a store key. */
export function readFacts(mirror: Mirror, key: string): readonly Fact[] {
  const after = (...prefixes: readonly string[]): string | undefined => {
    const prefix = prefixes.find((each) => key.startsWith(each));
    return prefix === undefined ? undefined : key.slice(prefix.length);
  };
  const text = mirror.get(key);
  if (key === POLICY_KEY) return [['policy text', text && encodePolicyFact(text)]];
  const agent = after(`${IDENTITIES_PREFIX}leaf/`, `${INVENTORY_PREFIX}leaf/`);
  if (agent !== undefined) return [[`site/${agent.replace('/', ' ')}`, readAgentFact(mirror, `leaf/${agent}`)]];
  const user = after(USERS_PREFIX, USER_STATES_PREFIX);
  if (user !== undefined) return readUserFacts(mirror, user);
  const leaf = after(LABELS_PREFIX);
  if (leaf !== undefined) return [[`site/${leaf} labels`, text]];
  const host = after(OPENID_CLIENTS_PREFIX);
  if (host !== undefined) return [[`openid/${host} client`, text && '{}']];
  const share = after(SHARES_PREFIX)?.split('/').at(-1);
  if (share !== undefined) return [[`share/${share} record`, encodeShareFact(text)]];
  const id = after(ACCESS_REQUESTS_PREFIX);
  return id === undefined ? [] : readRequestFacts(mirror, id);
}

/** Only approved requests are facts. As in `listApprovedRules`, revoking a request also ends its extensions. */
function readRequestFacts(mirror: Mirror, id: string): readonly Fact[] {
  const read = (each: string): string => mirror.get(`${ACCESS_REQUESTS_PREFIX}${each}`) ?? '';
  const mention = `"extends":"${id}"`;
  const extensions = mirror.under(ACCESS_REQUESTS_PREFIX).filter((text) => text.includes(mention));
  return [id, ...extensions.flatMap((text) => decodeAccessRequest(text)?.id ?? [])].map((each) => {
    const record = decodeAccessRequest(read(each));
    const isApproved =
      record?.status === 'approved' && decodeAccessRequest(read(getOriginalId(record)))?.status !== 'revoked';
    return [`request/${each} record`, isApproved ? read(each) : undefined];
  });
}

/** The fact has the form of a record, without the key's hash and the fields that a renewal changes. */
function encodeShareFact(text = ''): string | undefined {
  const record = decodeShareRecord(text);
  if (record === undefined || record.ended !== undefined) return undefined;
  return JSON.stringify({ ...record, keyHash: record.keyHash && '', run: '', renewedAtMs: 0, loginAtMs: 0 });
}

function encodePolicyFact(text: string): string {
  const { version = 0, yaml = '' } = decodePolicyRecord(text) ?? {};
  return JSON.stringify({ version, yaml: redactPolicyText(yaml) });
}

function readAgentFact(mirror: Mirror, identity: string): string | undefined {
  const joined = mirror.get(`${IDENTITIES_PREFIX}${identity}`);
  if (joined === undefined || decodeIdentity(joined)?.revoked !== undefined) return undefined;
  const entry = mirror.get(`${INVENTORY_PREFIX}${identity}`);
  const { leaf = '', nodes: reported, addresses } = decodeInventoryEntry(entry ?? '') ?? {};
  const list = (isCluster: boolean): readonly string[] =>
    (reported ?? []).flatMap((node) => ((node.isCluster === true) === isCluster ? node.name : [])).sort();
  const hasAllNodes = reported !== undefined && reported.length < MAX_NODES;
  // Databases are listed in `nodes` as well.
  const databases = (reported ?? []).flatMap((node) => (node.databaseProtocol === undefined ? [] : node.name)).sort();
  // Keep only the machine addresses that belong to a reported host or match a network rule. The addresses of mobile
  // devices change often, and would fill the history.
  const matters = (address: string): boolean =>
    addresses?.hosts.some((host) => host.addresses.includes(address)) === true ||
    listNetworkRules(mirror).some(
      ({ leaves, targets }) =>
        leaves.some((each) => matchesPattern(each, leaf)) &&
        targets.some(({ node }) => isNetworkPattern(node) && matchesNetworkPattern(node, address)),
    );
  return JSON.stringify({
    nodes: list(false),
    clusters: list(true),
    hasAllNodes,
    ...(databases.length > 0 && { databases }),
    addresses: addresses && { ...addresses, machineAddresses: addresses.machineAddresses.filter(matters) },
  });
}

/** Returns the allow rules that have a network target. They decide which addresses an agent's fact includes. */
export function listNetworkRules(mirror: Mirror): readonly Rule[] {
  const text = mirror.get(POLICY_KEY) ?? '';
  const known = networkRules.get(mirror);
  if (known?.text === text) return known.rules;
  const read = readPolicy(decodePolicyRecord(text)?.yaml ?? '');
  const rules = (read.ok ? read.policy.rules : []).filter(
    ({ effect, targets }) => effect === 'allow' && targets.some(({ node }) => isNetworkPattern(node)),
  );
  networkRules.set(mirror, { text, rules });
  return rules;
}

/** A disabled user has no facts. The expiry of a single sign-on is a separate fact, because it changes daily. */
function readUserFacts(mirror: Mirror, escapedName: string): readonly Fact[] {
  const stored = mirror.decode(`${USERS_PREFIX}${escapedName}`, decodeUser);
  const record = stored?.disabled === false ? stored : undefined;
  // A record may lack the user's creation time, so fall back to the state record. The time distinguishes this user's
  // access requests from those of an earlier user with the same name.
  const state = decodeUserState(mirror.get(`${USER_STATES_PREFIX}${escapedName}`) ?? '');
  const createdAtMs = record?.createdAtMs ?? (state?.isRemoved === true ? state.revokedBeforeMs : state?.createdAtMs);
  const fact = record && userFact.parse({ ...record, createdAtMs: createdAtMs ?? 0, kind: describeKind(record) });
  return [
    [`user/${escapedName} record`, fact && JSON.stringify(fact)],
    [`user/${escapedName} sign-on`, record?.external && String(record.external.untilMs)],
  ];
}

function describeKind(record: UserRecord): string {
  if (getServiceAccountId(record) !== undefined) return 'service-account';
  return record.external === undefined ? 'local' : 'single-sign-on';
}

/**
 * Returns a function that rebuilds a user record from the user's facts. Only the fields that access decisions read have
 * real values. Versions that differ only in their sign-on share their lists.
 */
export function createUserFactDecoder(): (
  parts: ReadonlyMap<string, string>,
) => (UserRecord & { kind: string }) | undefined {
  const decoded = new Map<string, ReturnType<typeof decodeUserPart>>();
  return (parts) => {
    const fact = decoded.getOrInsertComputed(parts.get('record') ?? '', decodeUserPart);
    if (fact === undefined) return undefined;
    const untilMs = Number(parts.get('sign-on') ?? 0);
    const external = fact.external && { ...fact.external, issuer: '', subject: '', untilMs };
    return { ...fact, external, sshKeys: [], passkeys: [], disabled: false, changedBy: '', changedAtMs: 0 };
  };
}
