/**
 * A registry of 0.8 denies all access if it cannot parse the stored policy. The text is therefore stored in the syntax
 * of 0.8, with the edits that restore the original. Whatever 0.8 cannot enforce is closed in that text, and so stays
 * closed if the policy is edited through such a registry, which drops the edits.
 */
import * as z from 'zod';
import { formatExpiry } from '../rules/expiry.ts';
import { isWildcard } from '../rules/wildcards.ts';
import { toMapping } from './apps.ts';
import { PolicyDocument } from './document.ts';
import type { YamlPath } from './document.ts';
import { formatSubject } from './grammar.ts';
import { foldPolicyText, readByEntries } from './policy-text.ts';
import { STAND_IN_MARK, readPolicy } from './read-policy.ts';
import { POLICY_LIMITS } from './schema.ts';
import { applyTextEdits } from './text-edits.ts';
import type { TextEdit } from './text-edits.ts';

/** Matches every text with later syntax. A backslash counts too, because escapes can spell any quoted string. */
const LATER_SYNTAX = /plainIdentityHeaders|routes|sharing|\*\.|\\/i;

const text = z.string().optional();
const route = z.object({ upstream: z.string() });
const writtenApp = z.preprocess(
  toMapping,
  route.extend({ exclusive: text, routes: z.record(z.string(), z.preprocess(toMapping, route)).optional() }),
);
const names = z.array(z.string()).optional();
const writtenPolicy = z.object({
  apps: z.record(z.string(), writtenApp).default({}),
  rules: z.array(z.object({ apps: names, deny: names, mfa: text, requestable: z.unknown().optional() })).default([]),
});
type WrittenPolicy = z.output<typeof writtenPolicy>;

/** Returns the text to store, and the edits that turn it back into `source`. */
export function toStoredText(source: string): { readonly yaml: string; readonly undo: TextEdit[] } {
  if (!LATER_SYNTAX.test(source)) return { yaml: source, undo: [] };
  // Only the entries with later syntax are edited, so only their positions are needed.
  const document = new PolicyDocument(
    foldPolicyText(source, (_, value) => LATER_SYNTAX.test(JSON.stringify(value))).text,
  );
  const plain = readByEntries(source) ?? document.plain();
  const [written, shown] = [plain, document.plain()].map((each) => writtenPolicy.safeParse(each).data);
  if (written === undefined || shown === undefined) return { yaml: source, undo: [] };
  // An edit through 0.8 may have left stand-ins in the policy.
  const taken = JSON.stringify(plain).toLowerCase();
  let mark = STAND_IN_MARK;
  for (let number = 2; taken.includes(mark); number += 1) mark = `${STAND_IN_MARK}-${number}`;
  const { apps, rules } = planStandIns(source, written, mark);
  const remove = (path: YamlPath, key: string): TextEdit[] => removeEntry(source, document.findEntryRange(path, key));
  const prepend = (path: YamlPath, items: readonly string[]): TextEdit[] =>
    prependItems(source, document.findRange(path), items);
  const rename = (host: string, range: SourceRange): TextEdit[] =>
    isWildcard(toKey(host)) ? replaceRange(source, range, JSON.stringify(toStoredHost(host, mark))) : [];
  const edits = [
    ...remove([], 'sharing'),
    ...prepend(['apps'], apps),
    ...(document.has(['rules']) || rules.length === 0
      ? prepend(['rules'], rules)
      : prepend([], [`"rules": [${rules.join(', ')}]`])),
    ...Object.keys(shown.apps).flatMap((host) => {
      const { key } = document.findEntry(['apps'], host);
      const later = ['plainIdentityHeaders', 'routes'].flatMap((option) => remove(['apps', host], option));
      return [...rename(host, key && [key.start, key.end]), ...later];
    }),
    ...shown.rules.flatMap(({ apps: hosts = [] }, position) =>
      hosts.flatMap((host, index) => rename(host, document.findRange(['rules', position, 'apps', index]))),
    ),
  ].sort(([offsetA, lengthA], [offsetB, lengthB]) => offsetA - offsetB || lengthA - lengthB);
  return { yaml: applyTextEdits(source, edits), undo: invertTextEdits(source, edits) };
}

function toKey(host: string): string {
  return host.toLowerCase();
}

/** A wildcard gets a name that no DNS resolves (RFC 6761). A long domain is shortened to keep the name valid. */
function toStoredHost(host: string, mark: string): string {
  const key = toKey(host);
  return isWildcard(key) ? `any${key.slice(1, 200).replace(/[.-]+$/, '')}.${mark}.invalid` : host;
}

/**
 * Returns the entries of `apps` and `rules` to add, as JSON. They deny wildcard apps and apps with routes to everyone.
 * Such an app keeps its entry, so that 0.8 neither deletes its keys nor lets a user publish under its name.
 *
 * If the app closes its ports to anyone, each gets an exclusive app. Release 0.8 has no other way to close a port while
 * the other apps on that port keep working.
 */
function planStandIns(source: string, written: WrittenPolicy, mark: string): Record<'apps' | 'rules', string[]> {
  const later = Object.entries(written.apps).filter(
    ([host, { routes }]) => isWildcard(toKey(host)) || routes !== undefined,
  );
  if (later.length === 0) return { apps: [], rules: [] };
  const restricted = new Set(
    written.rules
      .flatMap(({ apps = [], deny, mfa, requestable }) => ((deny ?? mfa) && requestable === undefined ? apps : []))
      .map(toKey),
  );
  const closed = later
    .filter(([host, { exclusive }]) => exclusive?.toLowerCase() === 'true' || restricted.has(toKey(host)))
    .flatMap(([, { upstream, routes = {} }]) => [upstream, ...Object.values(routes).map((each) => each.upstream)]);
  const apps = new Map([...new Set(closed)].map((upstream, index) => [`port-${index + 1}.${mark}.invalid`, upstream]));
  const hosts = [...later.map(([host]) => toStoredHost(host, mark)), ...apps.keys()];
  const groups = Map.groupBy(hosts, (_, index) => Math.floor(index / POLICY_LIMITS.names));
  const [outcome, denied] = [readPolicy(source), new Set(later.map(([host]) => toKey(host)))];
  // Release 0.8 does not derive the rules that deny the other apps which lead to a restricted one.
  const derived = (outcome.ok ? outcome.policy.rules : []).flatMap(
    ({ isDerived, effect, apps: named, subjects, untilMs }) => {
      const others = named?.flatMap(({ host }) => (denied.has(host) ? [] : host)) ?? [];
      const until = untilMs === undefined ? undefined : formatExpiry(untilMs);
      return isDerived === true && effect === 'deny' && others.length > 0
        ? { deny: subjects.map(formatSubject), apps: others, until }
        : [];
    },
  );
  const rules = [...Array.from(groups.values(), (group) => ({ deny: ['everyone'], apps: group })), ...derived];
  return {
    apps: [...apps].map(([host, upstream]) => `"${host}": ${JSON.stringify({ upstream, exclusive: 'true' })}`),
    rules: rules.map((rule, index) => JSON.stringify({ name: index === 0 ? mark : `${mark}.${index + 1}`, ...rule })),
  };
}

type SourceRange = readonly [start: number, end: number] | undefined;

/** Keeps the line break at the end of a block, so that what follows starts on its own line. */
function replaceRange(source: string, range: SourceRange, replacement: string): TextEdit[] {
  if (range === undefined) return [];
  const [start, end] = range;
  return [[start, end - start, replacement + (/\n *$/.exec(source.slice(start, end))?.[0] ?? '')]];
}

/** Also removes the comma after an entry of a flow mapping. */
function removeEntry(source: string, range: SourceRange): TextEdit[] {
  if (range === undefined) return [];
  const comma = /^(?:\s|#.*\r?\n)*,/.exec(source.slice(range[1]))?.[0] ?? '';
  return replaceRange(source, [range[0], range[1] + comma.length], '');
}

/** Inserts items at the start of a list or mapping, in its own style. */
function prependItems(source: string, range: SourceRange, items: readonly string[]): TextEdit[] {
  if (range === undefined || items.length === 0) return [];
  const [start] = range;
  if (/[[{]/.test(source.charAt(start))) return [[start + 1, 0, `${items.join(', ')}, `]];
  const dash = source[start] === '-' ? '- ' : '';
  const indent = source.slice(source.lastIndexOf('\n', start) + 1, start).replace(/[^ ]/g, '');
  return [[start, 0, items.map((item) => `${dash}${item}\n${indent}`).join('')]];
}

function invertTextEdits(source: string, edits: readonly TextEdit[]): TextEdit[] {
  let shift = 0;
  return edits.map(([offset, length, replacement]): TextEdit => {
    const start = offset + shift;
    shift += replacement.length - length;
    return [start, replacement.length, source.slice(offset, offset + length)];
  });
}
