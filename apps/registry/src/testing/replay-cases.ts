/**
 * Runs tables of restores in memory. The backup is taken at 100s, and restored at 1000s. Lines before the first case
 * apply to every case of the table.
 *
 *     # the name of a case
 *     saved users/bob {groups: [ops]}             a record of the backup, completed by replay-records.ts
 *     110s user.put user/bob {disabled: true}     an event, with its details and any other field of its line
 *     120s policy.set policy {signed: {version: 2, yaml: {}}}   a policy as the registry logs it; see `sign`
 *     with {policy: {rules: []}}                  the Options of the restore
 *     > ~ users/bob disabled=true -email          a record that is changed (~), added (+) or removed (-)
 *     > withdrawn: user/bob: ...                  a line of the report; three dots match any text
 *
 * A case lists every effect, so a case without `>` expects that nothing changes.
 */
import assert from 'node:assert/strict';
import { hash, randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { format, isDeepStrictEqual } from 'node:util';
import { chainLine } from '@xylem/audit';
import { isRecord, parseJson } from '@xylem/base';
import { AUTHORITY_PREFIX, createInitialTrust } from '@xylem/pki';
import type { TrustRoot } from '@xylem/pki';
import { readPolicy } from '@xylem/policy';
import type { SnapshotRecord } from '@xylem/store';
import { parse } from 'yaml';
import { listPolicyKeys, signPolicy } from '../access/policy/signed-policy.ts';
import { BackupError } from '../backup/archive.ts';
import type { Backup } from '../backup/archive.ts';
import { prepareBackup } from '../backup/replay/replay.ts';
import { RECENT_RESTORE_KEY } from '../machines/inventory/unknown-agents.ts';
import { ROLLBACK_KEY } from '../store/checkpoints.ts';
import { decodeUser } from '../store/records/user-record.ts';
import { abbreviatePasskey, abbreviateSshKey } from '../accounts/users/user-withdrawals.ts';
import { NOW_MS, PARTS, RECORDS, WORKLOAD_RULE } from './replay-records.ts';

type Fields = Record<string, unknown>;

interface Options {
  /** The policy that replaces the backup's. */
  readonly policy?: unknown;
  /** Without this option, the logs are complete and in the order of time. */
  readonly logs?: 'none' | 'late' | 'twice' | 'as-written';
}

const TRUST = 'saved trust {phase: steady, generation: 1, roots: [{fingerprint: ca1, state: active}]}';
/** A rolled-back store serves as the backup, and is read at this time. */
const ROLLBACK_READ_MS = 900_000;

/** A table writes `sha(bob)`, for example, for a value that is too long to read. */
const MACROS: Readonly<Record<string, (text: string) => string>> = {
  sha: (text) => hash('sha256', text),
  uuid: (digit) => `00000000-0000-0000-0000-${digit.repeat(12)}`,
  ssh: (key) => abbreviateSshKey(`ssh ${key}`),
  passkey: (id) => abbreviatePasskey({ id } as never),
  cut: (text) => `${text.padEnd(256, 'x')}...`,
};

export function testRestores(table: string): void {
  const [shared = '', ...cases] = table.split(/^# /m);
  for (const text of cases) {
    const [name = '', ...lines] = text.split('\n');
    test(name, async (t) => {
      t.mock.timers.enable({ apis: ['Date'], now: NOW_MS });
      const expected = lines.filter((line) => line.startsWith('> ')).map((line) => line.slice(2));
      const matches = (effect: string, pattern: string): boolean =>
        new RegExp(`^${pattern.replaceAll(/[^\w\s]/g, '\\$&').replaceAll('\\.\\.\\.', '.*')}$`).test(effect);
      const effects = await restore(`${shared}${lines.join('\n')}`);
      assert.deepEqual(
        effects.map((effect, index) => (matches(effect, expected[index] ?? '') ? expected[index] : effect)),
        expected,
      );
    });
  }
}

/** Returns the effects of a case. */
async function restore(text: string): Promise<readonly string[]> {
  const shortNames = new Map<string, string>();
  const expanded = text.replaceAll(/\b(sha|uuid|ssh|passkey|cut)\((.*?)\)/g, (call, macro: string, value: string) => {
    shortNames.set(MACROS[macro]?.(value) ?? '', call);
    return MACROS[macro]?.(value) ?? '';
  });
  const { saved, events, options } = readCase(`${TRUST}\n${expanded}`);
  const isRollback = saved.has(ROLLBACK_KEY);
  if (!isRollback && options.logs !== 'late')
    events.push(toEvent(100_000, 'backup.created', '', { revision: '7', storeRevision: 7 }));
  const records = [...saved].map(([key, fields]) => toRecord(key, fields));
  const backup = { records, createdAtMs: isRollback ? ROLLBACK_READ_MS : 100_000, revision: 7n, registry: 'r1' };
  const logs = options.logs === 'none' ? [] : writeLogs(events, options.logs !== 'as-written');
  const file = options.policy === undefined ? undefined : { path: 'new.yaml', yaml: toYaml(options.policy) };
  try {
    const all = options.logs === 'twice' ? [...logs, ...logs] : logs;
    const { records: restored, report, unprovenPolicy } = await prepareBackup(backup as unknown as Backup, all, file);
    const stop = unprovenPolicy && [`stopped: ${unprovenPolicy.cause} => ${unprovenPolicy.logged ?? 'no text'}`];
    const effects = stop ?? [
      ...compareRecords(records, restored),
      ...report.ignoredLogs.map((path) => `ignored: ${path}`),
      ...report.gaps.map((gap) => `gap: ${gap}`),
      ...report.withdrawn.map((line) => `withdrawn: ${line}`),
      ...report.lost.map((item) => `lost: ${item.text} => ${item.command}`),
      ...report.undecided.map((item) => `undecided: ${item.text} => ${item.command ?? item.repeatWith}`),
    ];
    return effects.map((effect) =>
      [...shortNames]
        .reduce((line, [long, short]) => line.replaceAll(long, short), effect)
        .replaceAll(/1970-\S{18}Z/g, (time) => `${Date.parse(time) / 1_000}s`),
    );
  } catch (error) {
    if (error instanceof BackupError) return [`refused: ${error.message}`];
    throw error;
  }
}

function readCase(text: string) {
  const [saved, events, options] = [new Map<string, Fields>(), [] as ReturnType<typeof toEvent>[], {} as Options];
  for (const line of text.split('\n').filter((each) => each !== '' && !each.startsWith('> '))) {
    const inMs = line.replaceAll(/\b([\d.]+)s\b/g, (_, seconds) => String(Math.round(Number(seconds) * 1_000)));
    const [, head = '', yaml] = /^(.*?)(?: ([{[].*))?$/.exec(inMs) ?? [];
    const [verb = '', name = '', subject = ''] = head.split(' ');
    const fields = (yaml === undefined ? {} : complete(parse(yaml))) as Fields;
    const key = name.startsWith('/') ? name : AUTHORITY_PREFIX + name;
    if (verb === 'with') Object.assign(options, fields);
    else if (verb === 'saved') saved.set(key, saved.has(key) ? { ...saved.get(key), ...fields } : fields);
    else events.push(toEvent(Number(verb), name, subject, fields));
  }
  return { saved, events, options };
}

/** Adds the defaults of nested objects. `null` removes a field. */
function complete(value: unknown, field = ''): unknown {
  if (Array.isArray(value))
    return value.map((item, index) => complete(field === 'rules' ? { name: `r${index}`, ...item } : item, field));
  if (!isRecord(value)) return value ?? undefined;
  const fields = Object.entries({ ...PARTS[field], ...value }).map(([key, each]) => [key, complete(each, key)]);
  return field === 'yaml' ? toYaml(Object.fromEntries(fields)) : Object.fromEntries(fields);
}

function toYaml(policy: unknown): string {
  if (typeof policy === 'string') return policy;
  const yaml = JSON.stringify({ rules: [], ...(policy as object) });
  // A restore would silently treat an invalid policy as an empty one.
  const outcome = readPolicy(yaml);
  assert.deepEqual(outcome.ok ? [] : outcome.problems, []);
  return yaml;
}

/** `user` and `workload` stand for a `change` that holds the whole state of a user or a workload rule. */
function toEvent(atMs: number, kind: string, subject: string, fields: Fields) {
  const {
    actor = 'user/root',
    outcome = 'done',
    service = 'registry',
    instance = 'r1',
    storeRevision,
    ...rest
  } = fields;
  const { user, workload, signed, change = isRecord(signed) ? sign(atMs, kind, signed) : user, ...details } = rest;
  if (isRecord(signed) && kind === 'policy.set') details['version'] ??= signed['version'];
  const line = { time: new Date(atMs).toISOString(), service, instance, kind, actor, subject, outcome, details };
  return {
    ...line,
    revision: storeRevision,
    change: isRecord(workload) ? { name: subject, ...WORKLOAD_RULE, ...workload } : change,
  };
}

/** Signs a policy record. `isForeign` uses another deployment's key, and `altered` replaces fields afterwards. */
function sign(atMs: number, kind: string, { isForeign, altered, restoredAtMs = atMs, ...fields }: Fields): object {
  const trust = createInitialTrust(PARTS['roots'] as TrustRoot);
  const keys = isForeign === true ? [randomBytes(32)] : listPolicyKeys({ trust, retired: [] });
  const record = { version: 1, yaml: '', setBy: 'user/root', setAtMs: atMs, ...fields };
  const text = hash('md5', JSON.stringify(record));
  const signed = signPolicy(keys, { ...record, text }, kind === 'policy.set' ? undefined : Number(restoredAtMs));
  const { yaml = signed.yaml, ...proof } = Object(altered) as Fields;
  return { yaml, proof: { ...signed.proof, ...proof } };
}

function writeLogs(events: readonly ReturnType<typeof toEvent>[], isSorted: boolean) {
  return [...Map.groupBy(events, ({ instance }) => `${String(instance)}.audit`)].map(([path, own]) => {
    async function* lines(): AsyncGenerator<string> {
      let last = { text: '', head: { sequence: 0, chain: '0'.repeat(64) } };
      for (const event of isSorted ? own.toSorted((a, b) => Date.parse(a.time) - Date.parse(b.time)) : own)
        yield (last = chainLine(last.head, JSON.stringify(event))).text;
    }
    return [{ path, lines }];
  });
}

function findType(key: string) {
  const name = key.replace(AUTHORITY_PREFIX, '');
  const [start, [decode, id, fields]] = Object.entries(RECORDS).find(([each]) => name.startsWith(each)) ?? [
    name,
    [String, '', {}],
  ];
  return { name, decode, defaults: { ...(id !== '' && { [id]: name.slice(start.length) }), ...fields } };
}

/** `value` is the text of a record that is not an object. */
function toRecord(key: string, { ttlMs, value, ...fields }: Fields): SnapshotRecord {
  const text = typeof value === 'string' ? value : JSON.stringify({ ...findType(key).defaults, ...fields });
  return { key, value: text, ...(typeof ttlMs === 'number' && { ttlMs }) };
}

function readRecord({ key, value, ttlMs }: SnapshotRecord): Fields {
  const { name, decode } = findType(key);
  assert.notEqual(decode(value), undefined, `${name} is invalid: ${value}`);
  const parsed = decode === decodeUser ? decodeUser(value) : parseJson(value);
  // The lifetime of a revocation follows from its time.
  if (name.startsWith('revocations/')) return { ...(parsed as Fields), untilMs: undefined };
  return { ...(isRecord(parsed) ? parsed : { value }), ttlMs };
}

function compareRecords(saved: readonly SnapshotRecord[], restored: readonly SnapshotRecord[]): readonly string[] {
  const index = (records: readonly SnapshotRecord[]) => new Map(records.map((each) => [each.key, readRecord(each)]));
  const [before, after] = [index(saved), index(restored)];
  before.delete(ROLLBACK_KEY);
  before.delete(RECENT_RESTORE_KEY);
  assert.ok(after.delete(RECENT_RESTORE_KEY));
  return [...new Set([...before.keys(), ...after.keys()])].sort().flatMap((key) => {
    const { name, defaults } = findType(key);
    if (!after.has(key)) return `- ${name}`;
    const changes = compareFields(before.get(key) ?? defaults, after.get(key), '');
    return before.has(key) && changes.length === 0 ? [] : [before.has(key) ? '~' : '+', name, ...changes].join(' ');
  });
}

/** The items of a list of objects are named by their identifying field. */
function compareFields(before: unknown, after: unknown, path: string): readonly string[] {
  if (isDeepStrictEqual(before, after)) return [];
  if (after === undefined) return [`-${path}`];
  const isNested = (value: unknown): boolean => isRecord(value) || (Array.isArray(value) && value.some(isRecord));
  if (!isNested(before) && !isNested(after)) {
    const text = Array.isArray(after) ? `[${after.join(', ')}]` : format('%s', after);
    return [`${path}=${path.endsWith('Ms') ? `${Number(after) / 1_000}s` : text}`];
  }
  const identify = (item: Fields): unknown =>
    item['at'] ?? item['name'] ?? item['id'] ?? item['fingerprint'] ?? item['node'] ?? item['value'] ?? item['version'];
  const toFields = (value: unknown): Fields =>
    Array.isArray(value) ? Object.fromEntries(value.map((item: Fields) => [identify(item), item])) : Object(value);
  const [old, current] = [toFields(before), toFields(after)];
  const parts = Object.keys({ ...old, ...current }).flatMap((key) => compareFields(old[key], current[key], key));
  return path === '' || parts.length === 0 ? parts : [`${path}{${parts.join(' ')}}`];
}
