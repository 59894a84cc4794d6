/**
 * Registries of releases 0.2 and 0.3 deny all access if they cannot parse the stored policy text. The text is therefore
 * stored in the syntax that they support, together with the edits that restore the original text.
 *
 * A new key needs a rewrite here. policy-record.long.test.ts in the registry gives every key to each earlier release.
 */
import { isNetworkPattern } from '@xylem/base';
import * as z from 'zod';
import { toExtendedNamesFallback, usesExtendedNames } from './extended-names.ts';
import { hasOwnScheme } from '../file/apps.ts';
import { PolicyDocument } from '../file/document.ts';
import type { ScalarSource, YamlPath } from '../file/document.ts';
import { formatAppTarget, formatSubject, formatTargetPattern } from '../file/grammar.ts';
import { isPostQuantumRecipient } from '../file/recordings.ts';
import { toUnrecordableFallback } from './record-rules.ts';
import { policySchema, ruleSchema } from '../file/schema.ts';
import { expandPlainDate } from '../file/temporary.ts';
import { isExclusiveRule, resolveApps } from '../rules/reservations.ts';
import type { Policy } from '../rules/types.ts';

/** Replaces `length` UTF-16 code units at `offset` with `text`. */
export type TextEdit = readonly [offset: number, length: number, text: string];

export interface PortablePolicy {
  readonly yaml: string;
  /** Turns `yaml` into the original text; see `applyTextEdits`. */
  readonly undo: readonly TextEdit[];
}

type PortableForm = PortablePolicy & { readonly field: string };
type Parser = (text: string) => PolicyDocument;

const ENCRYPTING_POLICY = z.object({
  recordings: z.object({ recipients: z.array(z.string()) }),
  rules: z.array(z.looseObject({})).default([]),
});
const POLICY_WITH_APPS = z.object({
  apps: z.record(z.string(), z.unknown()).catch({}),
  rules: z.array(z.looseObject({})).default([]),
});
const APP_WITH_ORIGINS = z.object({ corsOrigins: z.union([z.string(), z.array(z.string())]) });
/** No certificate has this fingerprint, so a root proxy sends no request to an app with these options. */
const UNSERVABLE_APP = { serverName: 'needs-xylem-0.7', pin: `sha256:${'0'.repeat(64)}` };
const INERT_RULE = 'deny: [xylem-nobody], leaves: [xylem-database-rule], nodes: [xylem-database-rule]';

/**
 * The rewrites in the order in which they are applied, each under the name of the stored field that undoes it. A
 * release undoes those whose field it knows, so the rewrite for the newest keys comes first.
 */
const REWRITES = {
  identityUndo: withoutPlainIdentityHeaders,
  clientsUndo: withoutClientOptions,
  appsUndo: withoutAppRules,
  rolesUndo: withoutOptionalKeys,
  recipientsUndo: withoutPostQuantumRecipients,
  namesUndo: withoutExtendedNameRules,
  databaseUndo: withoutDatabaseKeys,
  undo: toPortablePolicy,
};

/** The stored fields whose edits restore the original text, in the order in which to apply them. */
export const UNDO_FIELDS: readonly string[] = Object.keys(REWRITES).toReversed();

/** A policy's forms are needed twice: to check their size, and to store them. */
let lastListed: { readonly text: string; readonly forms: readonly PortableForm[] } | undefined;

/**
 * Returns the text after each rewrite. The last one is stored.
 *
 * @param parsed The document of `text`, and `policy` its content, if the caller has them. They only save time.
 */
export function listPortableForms(text: string, parsed?: PolicyDocument, policy?: Policy): readonly PortableForm[] {
  if (lastListed?.text === text) return lastListed.forms;
  let [yaml, document] = [text, parsed];
  const parse: Parser = () => (document ??= new PolicyDocument(yaml));
  const forms = Object.entries(REWRITES).map(([field, rewrite]) => {
    const form = rewrite(yaml, parse, policy);
    if (form.yaml !== yaml) [yaml, document] = [form.yaml, undefined];
    return { ...form, field };
  });
  lastListed = { text, forms };
  return forms;
}

function parseAnew(text: string): PolicyDocument {
  return new PolicyDocument(text);
}

/**
 * Rewrites `sites` as `leaves` and a plain date in `until` as a time, and removes `auditors`, `channels` and
 * `recordings`. Record rules become deny rules if their recordings must be encrypted. The rest is unchanged.
 */
export function toPortablePolicy(text: string, parse: Parser = parseAnew): PortablePolicy {
  // Skip parsing if none of the keys can occur. A backslash counts too, because escapes can spell any quoted key.
  if (!/sites|until|auditors|channels|recordings|\\/.test(text)) return { yaml: text, undo: [] };
  return editReversibly(text, listEdits(text, parse(text)));
}

/**
 * Replaces each rule that has `databaseRoles` with a deny rule that matches nothing real, and removes `parameters`.
 */
export function withoutDatabaseKeys(text: string, parse: Parser = parseAnew): PortablePolicy {
  if (!/databaseRoles|parameters|\\/.test(text)) return { yaml: text, undo: [] };
  const document = parse(text);
  const edits: TextEdit[] = [];
  for (let index = 0; document.has(['rules', index]); index++) {
    const path = ['rules', index];
    if (document.has([...path, 'databaseRoles'])) {
      const name = JSON.stringify(document.findEntry(path, 'name').value?.text);
      edits.push(replaceValue(text, document, path, `{ name: ${name}, ${INERT_RULE} }`));
    } else edits.push(...removeEntry(text, document, path, 'parameters'));
  }
  return editReversibly(text, edits);
}

/**
 * Replaces each rule that requires `extended-names` with its fallback, and removes the final dot from the targets of
 * apps.
 */
export function withoutExtendedNameRules(text: string, parse: Parser = parseAnew, original?: Policy): PortablePolicy {
  if (!/labels|networks|apps|\\/.test(text)) return { yaml: text, undo: [] };
  const document = parse(text);
  const { rules = [] } = z.object({ rules: z.array(z.unknown()) }).safeParse(document.plain()).data ?? {};
  const basic = new Set(original?.rules.filter((rule) => !usesExtendedNames(rule)).map(({ name }) => name));
  const edits = rules.flatMap((written, index) => {
    if (basic.has(document.findEntry(['rules', index], 'name').value?.text ?? '')) return [];
    const rule = ruleSchema.safeParse(written).data;
    if (rule === undefined || !usesExtendedNames(rule)) return [];
    const { name, subjects, leaves } = rule;
    const nodes = toExtendedNamesFallback(rule)?.targets.map((each) =>
      isNetworkPattern(each.node) ? '*' : formatTargetPattern(each),
    );
    const replacement =
      nodes === undefined
        ? `{ name: "${name}", ${INERT_RULE} }`
        : JSON.stringify({ name, deny: subjects.map(formatSubject), leaves, nodes });
    return [replaceValue(text, document, ['rules', index], replacement)];
  });
  const [start = 0, end = 0] = document.findEntryRange([], 'apps') ?? [];
  for (const { index } of text.slice(start, end).matchAll(/\.:\d/g)) edits.push([start + index, 1, '']);
  return editReversibly(text, edits);
}

/** Removes post-quantum recipients, and replaces each record rule with its fallback. */
export function withoutPostQuantumRecipients(text: string, parse: Parser = parseAnew): PortablePolicy {
  if (!/age1pq1|\\/i.test(text)) return { yaml: text, undo: [] };
  const document = parse(text);
  const { data } = ENCRYPTING_POLICY.safeParse(document.plain());
  if (data?.recordings.recipients.some(isPostQuantumRecipient) !== true) return { yaml: text, undo: [] };
  const edits = data.rules.flatMap((written, index) => {
    const rule = ruleSchema.safeParse(written).data;
    if (rule?.effect !== 'record') return [];
    const { record: deny, channels: _channels, parameters: _parameters, ...keys } = written;
    const targets = toUnrecordableFallback(rule).targets.map(formatTargetPattern);
    const { nodes, networks } = Object.groupBy(targets, (each) => (isNetworkPattern(each) ? 'networks' : 'nodes'));
    return [replaceValue(text, document, ['rules', index], JSON.stringify({ ...keys, deny, nodes, networks }))];
  });
  return editReversibly(text, [...edits, ...removeEntry(text, document, [], 'recordings')]);
}

/**
 * Removes the keys that release 0.4 rejects, and without which it grants no more. Release 0.5 rejects the keys for form
 * posts too, but it undoes every rewrite that 0.6 does, and 0.6 must keep them.
 */
export function withoutOptionalKeys(text: string, parse: Parser = parseAnew): PortablePolicy {
  if (!/databaseSessionRole|delegate|formPost|\\/.test(text)) return { yaml: text, undo: [] };
  const document = parse(text);
  const { apps = {}, rules = [] } = POLICY_WITH_APPS.safeParse(document.plain()).data ?? {};
  const remove = (path: YamlPath, ...keys: string[]): TextEdit[] =>
    keys.flatMap((key) => removeEntry(text, document, path, key));
  return editReversibly(text, [
    ...rules.flatMap((_, index) => remove(['rules', index], 'databaseSessionRole', 'delegate')),
    ...Object.keys(apps).flatMap((host) => remove(['apps', host], 'formPostOrigins', 'formPostPaths')),
  ]);
}

/** Removes the key that release 0.8 rejects. That release sends these headers to every app. */
function withoutPlainIdentityHeaders(text: string, parse: Parser): PortablePolicy {
  if (!/plainIdentityHeaders|\\/.test(text)) return { yaml: text, undo: [] };
  const document = parse(text);
  const { apps = {} } = POLICY_WITH_APPS.safeParse(document.plain()).data ?? {};
  const edits = Object.keys(apps).flatMap((host) =>
    removeEntry(text, document, ['apps', host], 'plainIdentityHeaders'),
  );
  return editReversibly(text, edits);
}

/** Removes the options and CORS origins that release 0.7 rejects, and without which it grants no more. */
function withoutClientOptions(text: string, parse: Parser): PortablePolicy {
  if (!/webdav|missingKeyStatus|corsOrigins|\\/.test(text)) return { yaml: text, undo: [] };
  const document = parse(text);
  const { apps = {} } = POLICY_WITH_APPS.safeParse(document.plain()).data ?? {};
  const edits = Object.entries(apps).flatMap(([host, app]) => {
    const remove = (key: string): readonly TextEdit[] => removeEntry(text, document, ['apps', host], key);
    const removals = [...remove('webdav'), ...remove('missingKeyStatus')];
    const origins = [APP_WITH_ORIGINS.safeParse(app).data?.corsOrigins ?? []].flat();
    const kept = origins.filter((origin) => !hasOwnScheme(origin));
    if (kept.length === origins.length) return removals;
    if (kept.length === 0) return [...removals, ...remove('corsOrigins')];
    // A block list may have its key's indentation, but a flow list must be further to the right.
    return [...removals, replaceValue(text, document, ['apps', host, 'corsOrigins'], ` ${JSON.stringify(kept)}`)];
  });
  return editReversibly(text, edits);
}

/**
 * Replaces each app rule with a rule that matches nothing real, and `exclusive` with a rule that denies the upstream.
 * An app that a rule restricts is made unservable. Removing it would make release 0.6 revoke its keys.
 */
function withoutAppRules(text: string, parse: Parser, original?: Policy): PortablePolicy {
  if (!/apps|\\/.test(text)) return { yaml: text, undo: [] };
  const document = parse(text);
  const { apps = {}, rules = [] } = POLICY_WITH_APPS.safeParse(document.plain()).data ?? {};
  const edits = rules.flatMap((rule, index) =>
    'apps' in rule
      ? [replaceValue(text, document, ['rules', index], `{ name: ${JSON.stringify(rule['name'])}, ${INERT_RULE} }`)]
      : [],
  );
  const isAffected = edits.length > 0 || /exclusive|embedOrigins|cookieDomain|title|signInTtl|\\/.test(text);
  const written = isAffected
    ? (original ?? policySchema.safeParse({ rules, apps: Object.entries(apps) }).data)
    : undefined;
  if (written === undefined) return { yaml: text, undo: [] };
  const policy = resolveApps(written);
  for (const host of Object.keys(apps)) {
    const app = policy.apps?.get(host.toLowerCase());
    if (app?.isRestricted === true) {
      const unservable = JSON.stringify({ upstream: `https://${formatAppTarget(app)}`, ...UNSERVABLE_APP });
      edits.push(replaceValue(text, document, ['apps', host], unservable));
    } else
      for (const key of ['exclusive', 'embedOrigins', 'cookieDomain', 'title', 'signInTtl'])
        edits.push(...removeEntry(text, document, ['apps', host], key));
  }
  const denials = policy.rules
    .filter(({ name, reservedFor }) => reservedFor && isExclusiveRule(name))
    .map(({ name, leaves, targets }) =>
      JSON.stringify({ name, deny: ['everyone'], leaves, nodes: targets.map(formatTargetPattern) }),
    );
  return editReversibly(text, [...prependRules(text, document, denials), ...edits]);
}

/** Adds nothing to a policy without `rules`, which denies everything anyway. */
function prependRules(text: string, document: PolicyDocument, rules: readonly string[]): readonly TextEdit[] {
  const [start] = document.findRange(['rules']) ?? [];
  if (start === undefined) return [];
  const indent = ' '.repeat(start - text.lastIndexOf('\n', start) - 1);
  return rules.map((rule) => (text[start] === '[' ? [start + 1, 0, `${rule}, `] : [start, 0, `- ${rule}\n${indent}`]));
}

function replaceValue(text: string, document: PolicyDocument, path: YamlPath, replacement: string): TextEdit {
  const [start = 0, end = 0] = document.findRange(path) ?? [];
  const lineBreak = /\n *$/.exec(text.slice(start, end))?.[0] ?? '';
  return [start, end - start, `${replacement}${lineBreak}`];
}

function editReversibly(text: string, unordered: readonly TextEdit[]): PortablePolicy {
  const edits = unordered.toSorted(([a], [b]) => a - b);
  let shift = 0;
  const undo = edits.map(([offset, length, replacement]): TextEdit => {
    const start = offset + shift;
    shift += replacement.length - length;
    return [start, replacement.length, text.slice(offset, offset + length)];
  });
  return { yaml: applyTextEdits(text, edits), undo };
}

/** @param edits In ascending order, with offsets into the unedited text. */
export function applyTextEdits(text: string, edits: readonly TextEdit[]): string {
  let edited = '';
  let position = 0;
  for (const [offset, length, replacement] of edits) {
    edited += text.slice(position, offset) + replacement;
    position = offset + length;
  }
  return edited + text.slice(position);
}

function listEdits(text: string, document: PolicyDocument): readonly TextEdit[] {
  const edits: TextEdit[] = [];
  for (let index = 0; document.has(['rules', index]); index++) {
    const sites = document.findEntry(['rules', index], 'sites').key;
    if (sites !== undefined) edits.push(replaceScalar(text, sites, 'leaves'));
    const until = document.findEntry(['rules', index], 'until').value;
    if (until !== undefined && expandPlainDate(until.text) !== until.text)
      edits.push(replaceScalar(text, until, expandPlainDate(until.text)));
    const record = document.findEntry(['rules', index], 'record').key;
    if (record !== undefined && document.has(['recordings'])) edits.push(replaceScalar(text, record, 'deny'));
    edits.push(...removeEntry(text, document, ['rules', index], 'channels'));
  }
  edits.push(...['auditors', 'recordings'].flatMap((key) => removeEntry(text, document, [], key)));
  return edits;
}

function removeEntry(text: string, document: PolicyDocument, path: YamlPath, key: string): readonly TextEdit[] {
  const [start, end] = document.findEntryRange(path, key) ?? [];
  if (start === undefined || end === undefined) return [];
  // Also remove the comma after an entry of a flow mapping. Keep the line break at the end of a block collection, so
  // that the next key starts on its own line.
  const comma = /^(?:\s|#.*\n)*,/.exec(text.slice(end))?.[0] ?? '';
  return [[start, end - start + comma.length, text[end - 1] === '\n' ? '\n' : '']];
}

/**
 * Replaces a scalar's text in place where possible. Replacing its whole source would drop the line break that ends a
 * block scalar.
 */
function replaceScalar(source: string, { text, start, end }: ScalarSource, replacement: string): TextEdit {
  const within = source.slice(start, end).lastIndexOf(text);
  return within === -1 ? [start, end - start, JSON.stringify(replacement)] : [start + within, text.length, replacement];
}
